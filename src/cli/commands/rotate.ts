import type { Command, Define } from '../command.ts';
import { confirm } from '../confirm.ts';
import {
  rotateAuthority,
  rotateCertificates,
  rotateCredentials,
} from '../../control/hosts/rotate.ts';

export const define: Define = (command) => {
  certificates(command.command('certificates'));
  credentials(
    command.sub('credentials', 'a new authority and new passwords, after `--keep-credentials`'),
  );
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

function credentials(command: Command): void {
  command.option('-y, --yes', 'do not ask for confirmation').example('pgorbit rotate credentials');
  command.run<{ yes?: boolean }>(async (context, _operands, options) => {
    const consequence =
      'clients that verify the servers will need the new ca.crt (`pgorbit ca`), those of the superuser the new URI (`pgorbit uri`), and other command lines have to log in again';
    await confirm(context, [consequence], options);
    const result = await rotateCredentials(context);
    context.out.text(
      result.passwords
        ? "The certificate authority and the passwords of pgorbit's roles were replaced.\n"
        : 'The certificate authority was replaced. The passwords stay, because the cluster has another site.\n',
    );
    context.out.document({ authority: true, ...result });
  });
}
