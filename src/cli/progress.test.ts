import { describe, expect, it } from 'vitest';
import { Output, renderError } from './output.ts';
import { PLAIN } from './print/style.ts';
import { stripVTControlCharacters } from 'node:util';
import { TerminalProgress } from './progress.ts';

function recorder(isTTY: boolean): {
  text: () => string;
  sink: { isTTY: boolean; columns: number; write: (text: string) => void };
} {
  let all = '';
  return { text: () => all, sink: { isTTY, columns: 60, write: (text) => void (all += text) } };
}

describe('TerminalProgress', () => {
  it('writes one line per step if the output is not a terminal', () => {
    let now = 0;
    const { text, sink } = recorder(false);
    const progress = new TerminalProgress({ sink, now: () => now });
    progress.step('check');
    now = 1500;
    progress.note('found it');
    progress.done('all well');
    progress.step('apply');
    progress.done();
    expect(text()).toBe(
      '[  0.0 s] check\n[  1.5 s] found it\n[  1.5 s]   all well\n[  1.5 s] apply\n',
    );
  });

  it('updates one line on a terminal, and keeps the finished steps', () => {
    let now = 0;
    let draw = (): void => undefined;
    let stopped = 0;
    const { text, sink } = recorder(true);
    const progress = new TerminalProgress({
      sink,
      now: () => now,
      tick: (callback) => ((draw = callback), () => void (stopped += 1)),
    });
    progress.step('wait');
    progress.detail('n2 is attaching');
    now = 2000;
    draw();
    expect(text()).toContain('wait: n2 is attaching');
    progress.warn('careful');
    progress.done();
    const shown = stripVTControlCharacters(text()).split('\n');
    expect(shown.at(-2)).toContain('✓ wait (2.0 s)');
    expect(shown.some((line) => line.endsWith('warning: careful'))).toBe(true);
    expect(stopped).toBe(1);
  });

  it('says once what a long step waits for, even if that has not changed since its start', () => {
    let now = 0;
    const { text, sink } = recorder(false);
    const progress = new TerminalProgress({ sink, now: () => now });
    progress.step('wait');
    for (now of [1000, 11_000, 30_000]) progress.detail('n2 is failed');
    expect(text()).toBe('[  0.0 s] wait\n[ 11.0 s]   n2 is failed\n');
  });

  it('prints a warning on a line of its own', () => {
    const { text, sink } = recorder(false);
    const progress = new TerminalProgress({ sink, now: () => 0 });
    progress.warn('careful');
    expect(text()).toBe('warning: careful\n');
  });
});

describe('Output', () => {
  it('writes one document with --json, and text otherwise', () => {
    const json = recorder(false);
    const out = new Output(json.sink, true);
    out.text('for people');
    out.document({ a: 1 });
    out.failure({ code: 'usage', message: 'late' });
    expect(JSON.parse(json.text())).toEqual({ a: 1 });
    expect(() => out.document({})).toThrow('second');
    const plain = recorder(false);
    const human = new Output(plain.sink, false);
    human.document({ a: 1 });
    human.text('for people');
    expect(plain.text()).toBe('for people');
  });

  it('writes the error as the document if the command fails', () => {
    const { text, sink } = recorder(false);
    new Output(sink, true).failure({ code: 'locked', message: 'busy', hint: 'wait' });
    expect(JSON.parse(text())).toEqual({
      error: { code: 'locked', message: 'busy', hint: 'wait' },
    });
  });
});

describe('renderError', () => {
  it('prints the hint below the message', () => {
    expect(renderError({ code: 'usage', message: 'a\nb', hint: 'c\nd' }, PLAIN)).toBe(
      'error: a\nb\nhint: c\n      d\n',
    );
    expect(renderError({ code: 'internal', message: 'a' }, PLAIN)).toContain('PGORBIT_DEBUG');
  });
});
