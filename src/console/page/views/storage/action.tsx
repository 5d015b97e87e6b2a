import type { ComponentChildren, JSX } from 'preact';
import type { ActionRequest } from '../../../api/actions.ts';
import { openAction } from '../actions/dialog.tsx';

interface Props {
  request: ActionRequest;
  main?: boolean;
  children: ComponentChildren;
}

/** A viewer gets the preview too, and is told there that only an operator can go on. */
export function ActionButton({ request, main, children }: Props): JSX.Element {
  return (
    <button
      type="button"
      class={main ? 'button main' : 'button'}
      onClick={() => openAction(request)}
    >
      {children}
    </button>
  );
}
