/** The page's two languages. Each view keeps its own texts. */
import { signal } from '@preact/signals';

export type Language = 'en' | 'zh';

export const language = signal<Language>('en');

/**
 * Returns a function that gives the texts in the chosen language, as in `t().title` or
 * `t().behind('4 ms')`. A component that calls it is drawn again when the language changes. The
 * compiler refuses a text that only one language has, or that takes other arguments there.
 */
export function texts<T extends object>(both: { en: T; zh: NoInfer<T> }): () => T {
  return () => both[language.value];
}
