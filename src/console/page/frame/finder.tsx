/** The key `/`: goes to any view, group or member, or opens an action. */
import { signal } from '@preact/signals';
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { actionsOf, offersUndo } from '../../api/actions.ts';
import { roleName } from '../common/marks.tsx';
import { go, groupLink, link } from '../route.ts';
import { live, session } from '../state.ts';
import { openAction } from '../views/actions/dialog.tsx';
import { actionName } from '../views/actions/names.ts';
import { rowTexts } from '../views/actions/rows.ts';
import { t } from './texts.ts';
import { listed } from './views.ts';

/** Identifies the open dialog, or is null. */
const opened = signal<symbol | null>(null);

/** Makes a new dialog each time, because the last one may be closed and still await its `close` event. */
export function openFinder(): void {
  opened.value = Symbol();
}

interface Entry {
  name: string;
  /** What it is. */
  note: string;
  /** Other words by which it is found, such as its name on the command line. */
  command?: string;
  open: () => void;
}

function entries(): Entry[] {
  const groups = live.value?.status.groups ?? [];
  const several = groups.length > 1;
  const [undo, undoText] = rowTexts().rows.undo;
  return [
    ...listed.value.map(({ id, title }) => ({
      name: title(),
      note: t().view,
      open: () => go(link(id)),
    })),
    ...(several ? groups : []).map(({ name }) => ({
      name,
      note: t().group,
      open: () => go(groupLink(name, 'overview')),
    })),
    ...groups.flatMap((group) =>
      group.members.map(({ name, role, host }) => ({
        name: several ? `${group.name}/${name}` : name,
        note: `${roleName(role)} · ${host}`,
        open: () => go(groupLink(group.name, 'member', name)),
      })),
    ),
    ...actions(several),
    ...(live.value && offersUndo(live.value.status)
      ? [
          {
            name: undo,
            note: t().action,
            command: `undo ${undoText}`,
            open: () => go(link('actions', 'undo')),
          },
        ]
      : []),
  ];
}

function actions(severalGroups: boolean): Entry[] {
  if (live.value === null || session.value?.role !== 'operator') return [];
  return actionsOf(live.value.status).map((request) => ({
    name: `${actionName(request)}${severalGroups && 'group' in request ? ` (${request.group})` : ''}`,
    note: t().action,
    command: request.kind,
    open: () => openAction(request),
  }));
}

export function Finder(): JSX.Element | null {
  const id = opened.value;
  const onClose = (): void => {
    if (opened.value === id) opened.value = null;
  };
  return id && <FinderDialog key={id} onClose={onClose} />;
}

function FinderDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const [query, setQuery] = useState('');
  // By name, because the list follows the cluster while it is open.
  const [marked, setMarked] = useState<string | null>(null);
  const words = query.toLowerCase().split(/\s+/);
  const found = entries().filter(({ name, note, command = '' }) =>
    words.every((word) => `${name} ${note} ${command}`.toLowerCase().includes(word)),
  );
  const at = Math.max(
    0,
    found.findIndex(({ name }) => name === marked),
  );
  useLayoutEffect(() => dialog.current?.showModal(), []);
  useLayoutEffect(() => {
    document.getElementById(`found-${at}`)?.scrollIntoView({ block: 'nearest' });
  }, [at]);
  const choose = (entry: Entry | undefined): void => {
    if (entry === undefined) return;
    dialog.current?.close();
    entry.open();
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.isComposing || (step === undefined && event.key !== 'Enter')) return;
    event.preventDefault();
    if (step === undefined) choose(found[at]);
    else setMarked(found.at((at + step) % found.length)?.name ?? null);
  };
  return (
    <dialog
      ref={dialog}
      class="finder"
      aria-label={t().find}
      onClose={onClose}
      onClick={({ target }) => target === dialog.current && dialog.current?.close()}
    >
      <input
        type="text"
        role="combobox"
        aria-label={t().find}
        aria-controls="found"
        aria-expanded={found.length > 0}
        aria-activedescendant={found.length > 0 ? `found-${at}` : undefined}
        placeholder={t().findHint}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        value={query}
        onInput={({ currentTarget }) => {
          setQuery(currentTarget.value);
          setMarked(null);
        }}
        onKeyDown={onKeyDown}
      />
      <ul id="found" role="listbox" aria-label={t().found} hidden={found.length === 0}>
        {found.map((entry, index) => (
          <li
            id={`found-${index}`}
            role="option"
            aria-selected={index === at}
            onClick={() => choose(entry)}
          >
            {entry.name} <small class="faint">{entry.note}</small>
          </li>
        ))}
      </ul>
      <div role="status">{found.length === 0 && <p class="quiet">{t().nothingFound}</p>}</div>
    </dialog>
  );
}
