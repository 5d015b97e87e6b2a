/**
 * A client may close its sending direction and read on, and PostgreSQL then answers what it has got.
 * TCP does not tell such a client from one that has left, until something is sent to it.
 */
import type { Socket } from 'node:net';
import { parameterStatus } from './backend.ts';
import { hangUp } from './direct-io.ts';

export interface Answering {
  /** Whether the client still has answers to get without sending more. */
  owesAnswers(): boolean;
  /** Whether the client has been sent only a part of a message. */
  isMidMessage(): boolean;
}

/** A server may send ParameterStatus at any time, and this parameter has no other value. */
const PROBE = parameterStatus('integer_datetimes', 'on');
const POLL_MS = 50;
const POLLS_PER_PROBE = 20;

/** After the end of the client's input, closes the socket once all is answered, or nobody reads. */
export function answerAfterEnd(socket: Socket, session: Answering): void {
  const probe = (): void => {
    if (socket.writable && socket.writableLength === 0 && !session.isMidMessage())
      socket.write(PROBE);
  };
  socket.allowHalfOpen = true;
  socket.once('end', () => {
    if (socket.destroyed || !session.owesAnswers()) return hangUp(socket);
    // A closed socket answers the first write with a reset, which only the next write reports.
    probe();
    setImmediate(probe);
    let polls = 0;
    const timer = setInterval(() => {
      if (!session.owesAnswers()) {
        clearInterval(timer);
        hangUp(socket);
      } else if ((polls += 1) % POLLS_PER_PROBE === 1) probe();
    }, POLL_MS);
    socket.once('close', () => clearInterval(timer));
  });
}
