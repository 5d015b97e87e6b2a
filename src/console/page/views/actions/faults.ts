/** What is wrong with the input of an action, in the page's language. The server checks it too. Pure. */
import { NAME, NAME_RULE } from '../../../../manifest/names.ts';
import type { ActionRequest } from '../../../api/actions.ts';
import { texts } from '../../texts.ts';

const t = texts({
  en: { name: `A name is ${NAME_RULE}, such as my-branch.` },
  zh: { name: '名称以小写字母开头，后面最多跟 30 个小写字母、数字或连字符，例如 my-branch。' },
});

export const faultOf = (request: ActionRequest): string | null =>
  'name' in request && !NAME.test(request.name) ? t().name : null;
