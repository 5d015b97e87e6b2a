/** A name server for a lab. It has only forward records, and can fall silent. */
import { rename, writeFile } from 'node:fs/promises';
import type { Lab } from '../../chaos/machines/lab.ts';

/** Answers queries for A records from a JSON file (RFC 1035, 4.1), or nothing if that is `null`. */
const PROGRAM = `
const [file, address] = process.argv.slice(1);
const socket = require('dgram').createSocket('udp4');
socket.on('message', (query, from) => {
  const records = JSON.parse(require('fs').readFileSync(file, 'utf8'));
  if (records === null) return;
  const labels = [];
  let at = 12;
  for (; query[at] > 0; at += query[at] + 1) labels.push(query.toString('latin1', at + 1, at + 1 + query[at]));
  const ip = records[labels.join('.')];
  const answers = ip !== undefined && query.readUInt16BE(at + 1) === 1;
  socket.send(Buffer.from([
    query[0], query[1], 0x85, ip === undefined ? 0x83 : 0x80, 0, 1, 0, answers ? 1 : 0, 0, 0, 0, 0,
    ...query.subarray(12, at + 5),
    ...(answers ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, ...ip.split('.').map(Number)] : []),
  ]), from.port, from.address);
});
socket.bind(53, address, () => console.log('ready'));`;

export async function startNameServer(lab: Lab) {
  const file = `${lab.shared}/records.json`;
  const answer = async (records: Record<string, string> | null): Promise<void> => {
    await writeFile(`${file}.new`, JSON.stringify(records));
    await rename(`${file}.new`, file);
  };
  const records = Object.fromEntries(lab.machines.map((one) => [one.hostname, one.address]));
  await answer(records);
  const server = lab.switch.start([process.execPath, '-e', PROGRAM, file, lab.switch.address]);
  await new Promise((resolve) => server.child.stdout?.once('data', resolve));
  return {
    /** @param changed records that differ from the machines' first addresses */
    answer: (changed: Record<string, string> = {}) => answer({ ...records, ...changed }),
    fallSilent: () => answer(null),
    stop: () => server.stop(),
  };
}
