/** The console's page. */
import './tokens.css';
import './base.css';
import { render } from 'preact';
import { Frame } from './frame/frame.tsx';
import { followPreferences } from './preferences.ts';
import { followAddress } from './route.ts';

followPreferences();
followAddress();
render(<Frame />, document.body);
