/** Theme and language follow the browser until the user chooses. A choice is remembered. */
import { effect, signal } from '@preact/signals';
import { language, type Language } from './texts.ts';

export type Theme = 'light' | 'dark';

export const theme = signal<Theme>('light');

export function chooseTheme(chosen: Theme): void {
  remember('theme', (theme.value = chosen));
}

export function chooseLanguage(chosen: Language): void {
  remember('language', (language.value = chosen));
}

export function followPreferences(): void {
  const dark = matchMedia('(prefers-color-scheme: dark)');
  const readTheme = (): void => {
    theme.value = (recall('theme') ?? (dark.matches && 'dark')) === 'dark' ? 'dark' : 'light';
  };
  dark.addEventListener('change', readTheme);
  readTheme();
  language.value = (recall('language') ?? navigator.language).startsWith('zh') ? 'zh' : 'en';
  effect(() => {
    document.documentElement.dataset['theme'] = theme.value;
    document.documentElement.lang = language.value === 'zh' ? 'zh-CN' : 'en';
  });
}

function recall(name: string): string | null {
  try {
    return localStorage.getItem(`pgorbit.${name}`);
  } catch {
    return null;
  }
}

function remember(name: string, value: string): void {
  try {
    localStorage.setItem(`pgorbit.${name}`, value);
  } catch {
    // The browser forbids storage, so the choice lasts until the page is loaded again.
  }
}
