import { computed } from '@preact/signals';
import { route, VIEW_IDS, type ViewId } from '../route.ts';
import { live } from '../state.ts';
import { VIEWS } from '../views/index.ts';
import type { View } from '../views/view.ts';

export const current = computed((): View => VIEWS[route.value.view]);

/** The views of the sidebar and the tabs. Their positions are their keys. */
export const listed = computed((): (View & { id: ViewId })[] =>
  VIEW_IDS.flatMap((id) => {
    const view = VIEWS[id];
    const isListed = live.value !== null && id !== 'member' && (view.listed?.(live.value) ?? true);
    return isListed ? { ...view, id } : [];
  }),
);
