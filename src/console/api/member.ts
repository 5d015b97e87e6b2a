/** The answer of `GET /api/log?group=G&member=M`, with `&offset=` from the last answer. */
export interface LogPart {
  /** Without `offset`, the last LOG_LINES lines. */
  text: string;
  offset: number;
}

export const LOG_LINES = 300;
