/** Verification of the webhook requests that `kanjo events` sends (Standard Webhooks). */

import { Webhook } from "standardwebhooks";
import { parseJson } from "./codec.js";
import { InvalidArgumentError, WebhookError } from "./errors.js";
import { type Event, Notification } from "./ledger.js";

/**
 * Verifies the signature and the age of a request, and returns its event. Delivery is at least
 * once, so ignore an `id` that you have already handled.
 *
 * @param secret `whsec_…`, or the text of a secret file with one on each line
 * @param body the request's body exactly as it arrived, not parsed
 * @throws {@link WebhookError} if the request is forged, more than five minutes old or malformed
 */
export function verifyWebhook(
  secret: string,
  headers: Headers | Record<string, string | string[] | undefined>,
  body: string | Uint8Array,
): Event {
  const secrets = `${secret}`.trim().split(/\s+/);
  if (!secrets.every((it) => it.startsWith("whsec_"))) throw new InvalidArgumentError("secret", "expected whsec_…");
  if (typeof body !== "string" && !(body instanceof Uint8Array))
    throw new InvalidArgumentError("body", "expected the raw body");
  const plain =
    Symbol.iterator in headers ? Object.fromEntries(headers as Headers) : (headers as Record<string, string>);
  let cause: unknown;
  for (const one of secrets) {
    try {
      return parseJson("body", Notification, new Webhook(one).verify(body, plain)).data;
    } catch (error) {
      cause = error;
    }
  }
  throw new WebhookError("invalid_webhook", `The webhook request is refused: ${(cause as Error).message}`, { cause });
}
