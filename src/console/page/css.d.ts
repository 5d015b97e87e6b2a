/** The build collects the imported style sheets in main.css. */
declare module '*.css';
