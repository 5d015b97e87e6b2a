/** `npm run lab -- …`: the machines of a lab, for a person at a shell. */
import { spawnSync } from 'node:child_process';
import { ensureBuilt } from '../../test/support/built.ts';
import { Lab, whyNoLab } from './lab.ts';
import type { Machine } from './machine.ts';

const USAGE = `usage: export LAB=$(npm run -s lab -- create [MACHINE...])    by default db1 db2 db3
       npm run -s lab -- COMMAND

  on MACHINE [PROGRAM...]    run a program or a shell there; pgorbit is on the PATH
  boot MACHINE...            start it, without an agent
  cut MACHINE...             cut the power: what was not flushed is lost
  snapshot MACHINE...        save the disk
  revert MACHINE...          cut the power and put the saved disk back
  wipe MACHINE...            cut the power and empty the disk
  freeze MACHINE...          make writes to the disk wait
  thaw MACHINE...            let them continue
  block MACHINE PORT         drop what others send to this TCP port
  unblock                    end all blocks
  destroy                    remove the lab
  list                       show all labs

A machine has its disk at /srv and the name MACHINE.lab. All of them see $LAB/shared.`;

const ON_MACHINES = new Map<string, (machine: Machine) => Promise<void>>([
  ['boot', (machine) => machine.boot()],
  ['cut', (machine) => machine.powerCut()],
  ['snapshot', (machine) => machine.snapshot()],
  ['revert', (machine) => machine.revert()],
  ['wipe', (machine) => machine.wipe()],
  ['freeze', (machine) => machine.freeze()],
  ['thaw', (machine) => machine.thaw()],
]);

async function chosenLab(): Promise<Lab> {
  const lab = (await Lab.all()).find(({ folder }) => folder === process.env['LAB']);
  if (lab === undefined) throw new Error('set LAB to a folder that `create` or `list` has printed');
  return lab;
}

async function main([verb = '', ...args]: string[]): Promise<number> {
  const [name, ...rest] = args;
  const change = ON_MACHINES.get(verb);
  if (verb === 'create') {
    const reason = await whyNoLab();
    if (reason !== null) throw new Error(reason);
    await ensureBuilt();
    const machines = args.length > 0 ? args : ['db1', 'db2', 'db3'];
    console.log((await Lab.create({ machines, diskSize: '2G', keep: true })).folder);
  } else if (verb === 'list') {
    for (const { folder, machines } of await Lab.all())
      console.log(
        `${folder}: ${machines.map((one) => `${one.name} ${one.address} ${one.isOn ? 'on' : 'off'}`).join(', ')}`,
      );
  } else if (verb === 'on' && name !== undefined) {
    const machine = (await chosenLab()).machine(name);
    const [file, ...words] = machine.command(rest.length > 0 ? rest : ['bash']);
    return spawnSync(file, words, { stdio: 'inherit' }).status ?? 1;
  } else if (change !== undefined && name !== undefined) {
    const lab = await chosenLab();
    await Promise.all(args.map((one) => lab.machine(one)).map(change));
  } else if (verb === 'block' && name !== undefined && /^\d+$/.test(rest.join(' '))) {
    const lab = await chosenLab();
    await lab.blockPort(lab.machine(name), Number(rest[0]));
  } else if (verb === 'unblock') await (await chosenLab()).switch.unblockAll();
  else if (verb === 'destroy') await (await chosenLab()).destroy();
  else {
    console.error(USAGE);
    return 2;
  }
  return 0;
}

process.exitCode = await main(process.argv.slice(2)).catch((error: Error) => {
  console.error(error.message);
  return 1;
});
