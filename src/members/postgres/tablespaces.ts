/** Gives a member its own copy of each tablespace before it starts (engine/tablespaces.ts). */
import type { Member } from './member.ts';

/**
 * If the last server exited during recovery, prepares the data directory for the tablespaces that
 * the WAL creates. Recovery fails at the first tablespace whose folder is missing.
 * @returns whether a missing tablespace folder caused the exit
 */
export async function placeTablespaces(member: Member): Promise<boolean> {
  if (!member.server.endedInRecovery) return false;
  const { machine } = member.environment;
  const { logFile, homeDir, member: name } = member.place;
  const edits = await member.data.placeTablespaces(await machine.readTail(logFile));
  member.server.noteEndHandled();
  if (edits === null) return false;
  await machine.changeRestored(homeDir, edits);
  member.tell({
    level: 'info',
    kind: 'tablespace-placed',
    message: `${name} keeps its files of a new tablespace in its own data directory, and starts again`,
  });
  return true;
}

/**
 * Copies the external tablespaces that the member created as a primary into its data directory.
 * Another member may use the external locations from now on.
 */
export async function ownTablespaces(member: Member): Promise<void> {
  const { dir, member: name } = member.place;
  for (const folder of await member.environment.volume.ownTablespaces(dir))
    member.tell({
      level: 'info',
      kind: 'tablespace-moved',
      message: `${name} is not the primary any more, and now keeps the files of ${folder} in its own data directory. You can delete that folder`,
    });
}
