import type { Define } from '../command.ts';
import { version } from '../../system/version.ts';

export const define: Define = (command) => {
  command.example('pgorbit version');
  command.run(async (context) => {
    context.out.text(`pgorbit ${version()}\n`);
    context.out.document({ version: version(), node: process.versions.node });
  });
};
