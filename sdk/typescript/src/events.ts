/**
 * Event subscriptions. A broken stream resumes after its last id, on any node, without gap or
 * repeat. If a restore has lost that id's block, it ends with `LedgerRestoredError`.
 */

import { createParser, type EventSourceMessage } from "eventsource-parser";
import { backOff, Deadline } from "./deadline.js";
import { ApiError } from "./errors.js";
import { Event } from "./ledger.js";
import { isTemporary, parseResponse, type Query, type Transport } from "./transport.js";

/** Three of the node's keep-alive intervals. */
const SILENCE_MAX_MS = 45_000;
const MESSAGE_CHARACTERS_MAX = 4 << 20;

/** Yields the messages of a stream until it ends, breaks, stays silent or is aborted. */
async function* messages(response: Response, signal?: AbortSignal): AsyncGenerator<EventSourceMessage> {
  const [reader, decoder] = [response.body?.getReader(), new TextDecoder()];
  if (!reader) return;
  const parsed: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (message) => parsed.push(message), maxBufferSize: MESSAGE_CHARACTERS_MAX });
  const silence = new Deadline(Infinity, signal);
  const close = () => reader.cancel().catch(() => {});
  silence.signal.addEventListener("abort", close);
  try {
    while (!silence.signal.aborted) {
      silence.restart(SILENCE_MAX_MS);
      const chunk = await reader.read();
      // The time that the consumer takes is not the node's silence.
      silence.restart(Infinity);
      if (chunk.done) return;
      parser.feed(decoder.decode(chunk.value, { stream: true }));
      yield* parsed.splice(0);
    }
  } catch {
    // The caller reconnects.
  } finally {
    silence.end();
    await close();
  }
}

/** Yields events for ever. Only the first connection gives up when no node is available. */
export async function* subscribe(
  transport: Transport,
  query: Query,
  signal?: AbortSignal,
): AsyncGenerator<Event, void> {
  let { after } = query;
  for (let failures = 1, isFirst = true; !signal?.aborted; failures++, isFirst = false) {
    let minimumMs = 0;
    try {
      const response = await transport.open("/v1/stream/events", { ...query, after }, signal, async (it) => it);
      const failOver = transport.failover();
      for await (const { id, event: name, data } of messages(response, signal)) {
        if (signal?.aborted) return;
        if (id && id !== after) [after, failures] = [id, 1];
        if (name !== "transaction") continue;
        const event = parseResponse(Event, data);
        transport.noteHeight(event.height);
        yield event;
      }
      if (!signal?.aborted) failOver();
    } catch (error) {
      if (!signal?.aborted && (isFirst || !isTemporary(error))) throw error;
      if (error instanceof ApiError) minimumMs = error.retryAfterMs;
    }
    await backOff(failures, minimumMs, signal);
  }
}
