/** The values of `memory` and `logs` as they are written. Pure. */
import type { GroupSpec, LogSettings } from '../model/spec.ts';
import { formatSize } from './units.ts';

export const memoryText = ({ memory }: GroupSpec): string =>
  typeof memory === 'number' ? formatSize(memory) : (memory ?? 'none');

export const logFields = ({
  format,
  fileBytes,
  keepFiles,
}: LogSettings): Record<string, string> => ({
  'logs.format': format,
  'logs.file_size': formatSize(fileBytes),
  'logs.keep_files': String(keepFiles),
});
