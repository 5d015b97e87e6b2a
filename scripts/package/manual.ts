/** Makes the manual page from the help of all commands: groff_man(7). */
import { runCommandLine } from '../../src/cli/program.ts';

/** The help of the command to which these words lead. A process for each would take much longer. */
async function helpOf(path: readonly string[]): Promise<string> {
  const parts: string[] = [];
  const code = await runCommandLine([...path, '--help'], {
    env: {},
    cwd: '/',
    stdin: process.stdin,
    stdout: { write: (text: string) => parts.push(text) > 0 },
    stderr: process.stderr,
    signal: new AbortController().signal,
  });
  if (code !== 0) throw new Error(`pgorbit ${path.join(' ')} has no help`);
  return parts.join('');
}

const GLYPHS: Readonly<Record<string, string>> = {
  '\\': '\\e',
  '-': '\\-',
  "'": '\\(aq',
  '"': '\\(dq',
  '`': '\\(ga',
  '~': '\\(ti',
  '^': '\\(ha',
};

const escaped = (text: string): string =>
  text.replace(/[-\\'"`~^]/g, (one) => GLYPHS[one]!).replace(/^\./gm, '\\&.');

/** A paragraph of the help. Below a title it has examples, or terms with their meanings. */
function renderParagraph(text: string): string {
  const [, title, body] = /^(.*:)\n( {2}[^]*)/.exec(text) ?? [];
  if (title === undefined || body === undefined) return `.PP\n${escaped(text)}`;
  const head = `.PP\n.I ${escaped(title)}`;
  if (title.startsWith('Example')) return `${head}\n.EX\n${escaped(body)}\n.EE`;
  const items = body.split(/\n(?= {2}\S)/).map((item) => {
    const [term = '', ...meaning] = item.trim().split(/\s{2,}/);
    return `.TP\n.B ${escaped(term)}\n${escaped(meaning.join(' '))}`;
  });
  return [head, ...items].join('\n');
}

const paragraphsOf = (help: string): string[] => help.trim().split(/\n{2,}/);

/** The sections of all commands below `path`, whose own help is `text`. */
async function sectionsBelow(path: readonly string[], text: string): Promise<string[]> {
  const names = paragraphsOf(text)
    .filter((paragraph) => path.length === 0 || paragraph.startsWith('Commands:'))
    .flatMap((paragraph) => paragraph.match(/(?<=^ {2})[a-z][a-z-]*/gm) ?? [])
    .filter((name) => name !== 'help' && name !== 'pgorbit');
  const sections: string[] = [];
  for (const name of names) {
    const command = [...path, name];
    const help = await helpOf(command);
    sections.push(
      `.SS pgorbit ${escaped(command.join(' '))}`,
      ...paragraphsOf(help).map(renderParagraph),
      ...(await sectionsBelow(command, help)),
    );
  }
  return sections;
}

export async function manualPage(version: string): Promise<string> {
  const overview = await helpOf([]);
  const [usage = '', summary = '', ...rest] = paragraphsOf(overview);
  return `.\\" -*- coding: UTF-8 -*-
.TH PGORBIT 1 "" "pgorbit ${version}"
.nh
.ad l
.SH NAME
pgorbit \\- ${escaped(summary)}
.SH SYNOPSIS
${escaped(usage.replace('Usage: ', ''))}
.SH DESCRIPTION
${rest.map(renderParagraph).join('\n')}
.SH COMMANDS
${(await sectionsBelow([], overview)).join('\n')}
.SH SEE ALSO
The guides and the reference are in share/doc/pgorbit, below /usr or the folder of the tarball.
`;
}
