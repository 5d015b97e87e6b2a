import type { JSX } from 'preact';
import { Sentence } from '../../common/parts.tsx';
import { texts } from '../../texts.ts';
import type { View, ViewProps } from '../view.ts';

const t = texts({ en: { title: 'Overview' }, zh: { title: '总览' } });

export const overview: View = { title: () => t().title, Page: Overview };

function Overview({ group }: ViewProps): JSX.Element {
  return <Sentence head={`${group.name}: ${group.state}`} text={group.reason} />;
}
