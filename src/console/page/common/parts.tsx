/** The parts from which the views are made. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useId, useRef, useState } from 'preact/hooks';
import { texts } from '../texts.ts';
import { StateMark, type Level } from './marks.tsx';
import './parts.css';

const t = texts({
  en: { copy: 'Copy', copied: 'Copied', selected: 'Selected' },
  zh: { copy: '复制', copied: '已复制', selected: '已选中' },
});

interface Parent {
  children?: ComponentChildren;
}

/** Shows what stands between backticks as code, as in the agents' messages. */
export function Prose({ text }: { text: string }): JSX.Element {
  return <>{text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? <code>{part}</code> : part))}</>;
}

/** A paragraph in quiet type. */
export function Note({ text }: { text: string }): JSX.Element {
  return (
    <p class="quiet">
      <Prose text={text} />
    </p>
  );
}

/** The agents' own words, which are in English whatever the page's language. */
export function English({ text }: { text: string }): JSX.Element {
  return (
    <span lang="en">
      <Prose text={text} />
    </span>
  );
}

/** A button that submits no form. */
export function Button({
  text,
  ...rest
}: JSX.IntrinsicElements['button'] & { text: string }): JSX.Element {
  return (
    <button class="button" type="button" {...rest}>
      {text}
    </button>
  );
}

/** Names with their values. Rows without a value are left out. */
export function Facts({
  rows,
  isOld,
}: {
  rows: [string, ComponentChildren][];
  isOld?: boolean;
}): JSX.Element {
  return (
    <dl class={isOld ? 'facts old' : 'facts'}>
      {rows.flatMap(([name, value]) => (value ? [<dt>{name}</dt>, <dd>{value}</dd>] : []))}
    </dl>
  );
}

interface SentenceProps extends Parent {
  /** Without it, there is no mark. `warn` and `bad` tint the ground. */
  level?: Level | undefined;
  head: ComponentChildren;
  /** The second line. A string may have code in backticks. */
  text?: ComponentChildren;
  /** The command to which the text leads. */
  command?: string | undefined;
}

/** The answer with which each page begins. The children stand below it. */
export function Sentence({ level, head, text, command, children }: SentenceProps): JSX.Element {
  return (
    <header class={`sentence ${level ?? ''}`}>
      {level && <StateMark level={level} />}
      <div>
        <h1>{head}</h1>
        {text && <p>{typeof text === 'string' ? <Prose text={text} /> : text}</p>}
        {command && <Command text={command} />}
        {children}
      </div>
    </header>
  );
}

interface SectionProps extends Parent {
  title: string;
  /** Follows the title, in small type. */
  note?: ComponentChildren;
  /** At the right end of the title's line. */
  end?: ComponentChildren;
  class?: string;
}

export function Section({ title, note, end, children, ...rest }: SectionProps): JSX.Element {
  const id = useId();
  return (
    <section class={`section ${rest.class ?? ''}`} aria-labelledby={id}>
      <div class="section-head">
        <h2 id={id}>{title}</h2>
        {note && <div class="small quiet">{note}</div>}
        {end && <div class="section-end">{end}</div>}
      </div>
      {children}
    </section>
  );
}

/** A command, or anything else to be typed, with a button that copies it. */
export function Command({ text }: { text: string }): JSX.Element {
  const code = useRef<HTMLElement>(null);
  const [label, setLabel] = useState<'copy' | 'copied' | 'selected'>('copy');
  useEffect(() => {
    const timer = setTimeout(() => setLabel('copy'), 2000);
    return () => clearTimeout(timer);
  }, [label]);
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setLabel('copied');
    } catch {
      getSelection()?.selectAllChildren(code.current!);
      setLabel('selected');
    }
  };
  return (
    <div class="command">
      <code ref={code}>{text}</code>
      <Button class="link small" aria-live="polite" onClick={copy} text={t()[label]} />
    </div>
  );
}

/** Says that there is nothing yet, and shows the command that makes the first one. */
export function Empty({
  text,
  command,
  children,
}: Parent & { text: string; command?: string }): JSX.Element {
  return (
    <div class="empty">
      <Note text={text} />
      {command && <Command text={command} />}
      {children}
    </div>
  );
}

interface Trouble {
  message: string;
  hint?: string | undefined;
}

const trouble = (level: 'bad' | 'warn', { message, hint }: Trouble): JSX.Element => (
  <div
    class={level === 'bad' ? 'failure' : 'warning-box'}
    role={level === 'bad' ? 'alert' : undefined}
  >
    <StateMark level={level} />
    <div>
      <p>
        <Prose text={message} />
      </p>
      {hint && <Note text={hint} />}
    </div>
  </div>
);

/** What is wrong, and what to do about it. */
export const Failure = ({ error }: { error: Trouble }): JSX.Element => trouble('bad', error);
export const Warning = (warning: Trouble): JSX.Element => trouble('warn', warning);

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** Aligned to the right. */
  figure?: boolean;
  /** Left out on a phone. */
  wide?: boolean;
}

interface TableProps<Row> {
  class?: string;
  /** For screen readers. */
  label: string;
  columns: readonly Column<Row>[];
  rows: readonly Row[];
  keyOf: (row: Row) => string;
}

/** A table that scrolls sideways by itself if it is too wide. */
export function Table<Row>({
  label,
  columns,
  rows,
  keyOf,
  class: name,
}: TableProps<Row>): JSX.Element {
  const classOf = ({ figure, wide }: Column<Row>): string =>
    `${figure ? 'figure' : ''} ${wide ? 'wide-only' : ''}`;
  return (
    <div class="scroll" role="group" aria-label={label} tabIndex={0}>
      <table class={name}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th scope="col" class={classOf(column)}>
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map((column) => (
                <td class={classOf(column)}>{column.cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export interface ChoiceProps<Value> {
  label: string;
  options: readonly (readonly [Value, string])[];
  value: Value;
  onChoose: (value: Value) => void;
}

/** A row of buttons of which one is pressed. */
export function Choice<Value>({
  label,
  options,
  value,
  onChoose,
}: ChoiceProps<Value>): JSX.Element {
  return (
    <span class="choice" role="group" aria-label={label}>
      {options.map(([option, name]) => (
        <button type="button" aria-pressed={option === value} onClick={() => onChoose(option)}>
          {name}
        </button>
      ))}
    </span>
  );
}

/** A bar that is filled to `share`, from 0 to 1. Say the figure in words too. */
export function Bar({ share }: { share: number }): JSX.Element {
  // The content security policy allows a style that is an object, and refuses one that is a string.
  const width = `${Math.min(1, Math.max(0, share || 0)) * 100}%`;
  return (
    <div class="bar">
      <i style={{ width }} />
    </div>
  );
}
