import type { Define } from '../command.ts';
import { RELEASE } from '../../contract/release.ts';

export const define: Define = (command) => {
  command.example('pgorbit version');
  command.run(async (context) => {
    context.out.text(`pgorbit ${RELEASE}\n`);
    context.out.document({ version: RELEASE, node: process.versions.node });
  });
};
