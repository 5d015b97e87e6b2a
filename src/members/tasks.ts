/**
 * Imports all modules that define tasks (system/account.ts). A test checks that none is missing.
 */
import '../backup/copy/promote.ts';
import '../backup/restore/delta-tasks.ts';
import '../backup/restore/fork.ts';
import '../backup/restore/straighten.ts';
import '../engine/builds/locales.ts';
import '../engine/control.ts';
import '../engine/data-directory.ts';
import '../engine/disk-usage.ts';
import '../engine/foreign/clean.ts';
import '../engine/isolate-kept.ts';
import '../engine/later-writes.ts';
import '../engine/left-in-files.ts';
import '../engine/pidfile.ts';
import '../engine/preflight.ts';
import '../engine/tablespaces.ts';
import '../engine/unlogged.ts';
import '../system/many-files.ts';
import '../volume/shared/compact.ts';
import '../volume/folder-tasks.ts';
import '../volume/wal-disk/tasks.ts';
import '../wal/inspect.ts';
import './logger/process.ts';
import './postgres/views/file.ts';
import './router/compat.ts';
