import type { JSX } from 'preact';
import { route, type ViewId } from '../route.ts';
import { group, live } from '../state.ts';
import * as table from '../views/index.ts';
import type { View } from '../views/view.ts';

const views: Partial<Record<ViewId, View>> = table;

export function Frame(): JSX.Element {
  const { view, args } = route.value;
  const { Page } = views[view] ?? table.overview;
  if (live.value === null || group.value === null) return <main />;
  return (
    <main data-view={view}>
      <Page live={live.value} group={group.value} args={args} />
    </main>
  );
}
