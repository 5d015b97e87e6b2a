import type { Command, Define } from '../command.ts';
import { rotateAuthority, rotateCertificates } from '../../control/hosts/rotate.ts';

export const define: Define = (command) => {
  certificates(command.command('certificates'));
};

function certificates(command: Command): void {
  command
    .summary("new keys and certificates for every agent and this machine's command line")
    .description(
      "New keys and certificates for every agent and this machine's command line, while everything runs.",
    )
    .option('--ca', 'also replace the certificate authority; all agents must be running');
  command.example('pgorbit rotate certificates\npgorbit rotate certificates --ca');
  command.run<{ ca?: boolean }>(async (context, _operands, options) => {
    const renewed =
      options.ca === true ? await rotateAuthority(context) : await rotateCertificates(context);
    context.out.text(
      `${renewed.map((one) => `${one.name}: good until ${one.validTo}\n`).join('')}`,
    );
    context.out.document({ authority: options.ca === true, certificates: renewed });
  });
}
