import type { ComponentChildren, JSX } from 'preact';
import { Command, Prose, Sentence } from '../common/parts.tsx';
import { moveTo } from '../connection.ts';
import { contact } from '../state.ts';
import type { Health } from './group.ts';
import { t } from './texts.ts';

export function HealthSentence({
  health,
  children,
}: {
  health: Health;
  children?: ComponentChildren;
}): JSX.Element {
  const { level, head, text, command, detail } = health;
  return (
    <Sentence level={level} head={head} text={text.join(t().space)}>
      {command && <Command text={command} />}
      {children}
      <OtherHosts />
      {detail && !head.startsWith(detail) && (
        <p class="detail">
          {t().agentsSay}
          <span lang="en">
            <Prose text={detail} />
          </span>
        </p>
      )}
    </Sentence>
  );
}

/** The page can't move by itself to a host whose certificate the browser does not trust. */
export function OtherHosts(): JSX.Element | null {
  const link = contact.value;
  if (link?.state !== 'lost' || link.others.length === 0) return null;
  return (
    <div class="row other-hosts">
      {link.others.map((host) => (
        <button type="button" class="button" onClick={() => moveTo(host)}>
          {t().goOnAt(host)}
        </button>
      ))}
    </div>
  );
}
