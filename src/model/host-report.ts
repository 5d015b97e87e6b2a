/** What a host contributes to a bug report. People read it, so its fields may change. */
export interface HostReport {
  machine: Record<string, string | number | boolean>;
  /** The last lines of each log, by its source. */
  logs: Record<string, string[]>;
}
