import type { ComponentChildren, JSX } from 'preact';
import { English, Button, Sentence } from '../common/parts.tsx';
import { moveTo } from '../connection.ts';
import { contact } from '../state.ts';
import { language } from '../texts.ts';
import type { Health } from './group.ts';
import { t } from './texts.ts';

export function HealthSentence({
  health,
  children,
}: {
  health: Health;
  children?: ComponentChildren;
}): JSX.Element {
  const { level, head, text, command, detail, gist } = health;
  return (
    <Sentence level={level} head={head} text={text.join(t().space)} command={command}>
      {children}
      <OtherHosts />
      {detail && !head.startsWith(detail) && <Detail detail={detail} gist={gist} />}
    </Sentence>
  );
}

/** On a page in another language, the agents' English is shown only on request. */
function Detail({ detail, gist }: { detail: string; gist: string | undefined }): JSX.Element {
  return language.value === 'en' ? (
    <p class="detail">
      {t().agentsSay}
      <English text={detail} />
    </p>
  ) : (
    <details class="detail">
      <summary>
        {t().agentsSay}
        {gist} <span class="link">{t().original}</span>
      </summary>
      <English text={detail} />
    </details>
  );
}

/** The page can't move by itself to a host whose certificate the browser does not trust. */
export function OtherHosts(): JSX.Element | null {
  const link = contact.value;
  if (link?.state !== 'lost' || link.others.length === 0) return null;
  return (
    <div class="row other-hosts">
      {link.others.map((host) => (
        <Button onClick={() => moveTo(host)} text={t().goOnAt(host)} />
      ))}
    </div>
  );
}
