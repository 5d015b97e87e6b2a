/** Does what a page says on the machines of a lab, where its ports, paths and names are free. */
import { readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isMap, parseDocument, type Document } from 'yaml';
import { Lab } from '../../chaos/machines/lab.ts';
import { fullBuild } from '../../src/engine/testing/full-builds.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { ROOT } from '../support/built.ts';
import type { Action, Sitting, Step } from './script.ts';

const HOME = '/srv/reader';
const PRINTED = '/run/reader/printed';
const JOIN = /To let host (\S+) join.*\s+(pgorbit agent --join \S+)(?=[^]*wait for .* to join)/g;

const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

/** Gives a machine an /etc of its own, and a home folder that looks like a checkout. */
const PREPARE = `
  mkdir -p /run/reader/etc /run/reader/work ${HOME}
  for file in hosts resolv.conf machine-id; do
    [ ! -e /etc/$file ] || cp /etc/$file /run/reader/etc
  done
  mount -t overlay -o lowerdir=/etc,upperdir=/run/reader/etc,workdir=/run/reader/work overlay /etc
  cp -r "$0/examples" ${HOME}
  ln -s "$0/bin" ${HOME}
  echo '\\set ON_ERROR_STOP on' >${HOME}/.psqlrc
  echo "export HOME=${HOME} SHELL=/bin/bash PRINTED=${PRINTED} FULL_BUILD='$1'; cd" >/run/reader/state`;

/** Makes the build in $0 appear where Debian installs the major version $1. */
const INSTALL = `
  [ ! "$0" -ef /usr/lib/postgresql/$1 ] || exit 0
  mkdir -p /run/reader/postgresql /run/reader/postgresql-work
  ln -s "$0" /run/reader/postgresql/$1
  mount -t overlay overlay /usr/lib/postgresql \\
    -o lowerdir=/usr/lib/postgresql,upperdir=/run/reader/postgresql,workdir=/run/reader/postgresql-work`;

export class Reader {
  readonly #lab: Lab;
  readonly #hosts: Record<string, string>;
  readonly #first: string;
  readonly #installed: number | undefined;
  #commands = 0;

  private constructor(lab: Lab, hosts: Record<string, string>, installed: number | undefined) {
    this.#installed = installed;
    this.#lab = lab;
    this.#hosts = hosts;
    this.#first = lab.machines[0]!.name;
  }

  static async create({ machines = { h1: 'db1' }, installed }: Sitting): Promise<Reader> {
    const builds = [18, installed].map((major) => (major === undefined ? null : fullBuild(major)));
    const lab = await Lab.create({
      machines: Object.values(machines),
      diskSize: '16G',
      visible: builds.filter((build) => build !== null).map((build) => dirname(build)),
    });
    const reader = new Reader(lab, machines, installed);
    try {
      for (const { name } of lab.machines) await reader.#prepare(name);
    } catch (error) {
      await lab.destroy();
      throw error;
    }
    return reader;
  }

  destroy(): Promise<void> {
    return this.#lab.destroy();
  }

  /** Cuts a machine's power. */
  lose(name: string): Promise<void> {
    return this.#lab.machine(name).powerCut();
  }

  /** Loses a machine for good, and puts an empty one in its place. */
  async replace(name: string): Promise<void> {
    await this.#lab.machine(name).wipe();
    await this.#lab.machine(name).boot();
    await this.#prepare(name);
  }

  async act(action: Action | undefined): Promise<void> {
    await (typeof action === 'string' ? this.run(action) : action?.(this));
  }

  /** Returns what the piece has printed. */
  async follow(step: Step): Promise<string> {
    await this.act(step.before);
    let { text } = step;
    for (const [name, value] of await this.#expand(step.values))
      text = text.split(name).join(value);
    const shownAs = await this.#expand(step.shownAs);
    let printed = '';
    if (step.addTo !== undefined) await this.#add(text, ...step.addTo);
    else
      for (const name of step.on ?? [this.#first])
        printed += await this.run(codeFor({ ...step, text }), name);
    await writeFile(this.#lab.machine(this.#first).path(PRINTED), printed);
    await this.act(step.after);
    return shownAs.reduce((rest, [name, value]) => rest.split(value).join(name), printed);
  }

  /**
   * Runs shell code, and meanwhile the printed commands of the hosts that it waits for. Returns the
   * output, or throws it if the code fails.
   */
  async run(code: string, name = this.#first): Promise<string> {
    const machine = this.#lab.machine(name);
    // A server that the code starts would keep a pipe open.
    const file = `/run/reader/output-${++this.#commands}`;
    await writeFile(machine.path(file), '');
    const output = (): Promise<string> => readFile(machine.path(file), 'utf8');
    const shell = quoted(join(ROOT, 'test/manual/shell.sh'));
    const { ended } = machine.start(['bash', '-c', `exec &>>${file}; . ${shell}\n${code}`], {
      env: { PAGER: 'cat', SHARED: this.#lab.shared },
      timeoutMs: 600_000,
    });
    const joined = new Set<string>();
    while ((await Promise.race([ended, sleep(200)])) === undefined)
      for (const [, host = '', command = ''] of (await output()).matchAll(JOIN)) {
        if (!joined.has(host)) await this.run(command, this.#hosts[host]);
        joined.add(host);
      }
    const { code: exit, stderr } = await ended;
    if (exit === 0) return output();
    throw new Error(`${name}$ ${code}\nended with ${exit}:\n${await output()}${stderr}`);
  }

  async #expand(values: Record<string, string> = {}): Promise<[name: string, value: string][]> {
    const expanded: [string, string][] = [];
    for (const [name, value] of Object.entries(values))
      expanded.push([name, await this.run(`value="${value}"; printf %s "$value"`)]);
    return expanded;
  }

  async #prepare(name: string): Promise<void> {
    const major = this.#installed;
    const scripts = [[PREPARE, ROOT, fullBuild(18) ?? '']];
    if (major !== undefined) scripts.push([INSTALL, dirname(fullBuild(major)!), String(major)]);
    for (const script of scripts) {
      const { code, stderr } = await this.#lab.machine(name).run(['bash', '-ec', ...script]);
      if (code !== 0) throw new Error(`${name} could not be prepared: ${stderr}`);
    }
  }

  async #add(fragment: string, file: string, ...keys: string[]): Promise<void> {
    const path = this.#lab.machine(this.#first).path(join(HOME, file));
    const manifest = parseDocument(await readFile(path, 'utf8'));
    merge(manifest, keys, parseDocument(fragment).contents);
    await writeFile(path, manifest.toString());
  }
}

function merge(manifest: Document, keys: string[], node: unknown): void {
  if (isMap(node) && isMap(manifest.getIn(keys)))
    for (const { key, value } of node.items) merge(manifest, [...keys, String(key)], value);
  else manifest.setIn(keys, node);
}

function codeFor({ text, into, answer, until }: Step): string {
  if (into !== undefined) return `${into} <<<${quoted(text)}`;
  if (answer !== undefined) return `script -qec ${quoted(text)} /dev/null <<<${quoted(answer)}`;
  if (until !== undefined)
    return `bash -c ${quoted(`exec ${text}`)} & eventually ${quoted(until)}; kill $!`;
  return text;
}
