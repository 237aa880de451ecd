/** The results of contracts. Bytes start with `0x` here, as ABI libraries expect. */

import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import * as c from "./codec.js";
import { ApiError, RevertedError } from "./errors.js";
import type { EvmCall, Operation, Record } from "./ledger.js";

export type Hex = `0x${string}`;
/** Bytes, or their hexadecimal digits with or without `0x`. */
export type BytesInput = string | Uint8Array;

/** A deployment or call. `output` has at most 2,048 of its `output_bytes`. */
export interface ContractCall extends Omit<EvmCall, "output" | "logs"> {
  output: Hex;
  logs: { address: Hex; topics: Hex[]; data: Hex }[];
}

/** Why a contract reverted. The contract chooses both values. */
export interface Revert {
  data: Hex;
  /** The message, if `data` is Solidity's `Error(string)`. */
  reason: string | null;
}

const hex = (digits: string): Hex => `0x${digits}`;

/** Returns an argument in the ledger's form. */
export function digitsOf(name: string, value: unknown): string {
  const text = value instanceof Uint8Array ? bytesToHex(value) : value;
  return c.parseField(name, c.bytes, typeof text === "string" ? text.replace(/^0x/, "") : text);
}

/** Decodes the output of a call that reverted. */
export function decodeRevert(output: BytesInput): Revert {
  const digits = digitsOf("output", output);
  const [, length, text = ""] = /^08c379a00{62}20(.{64})(.*)$/.exec(digits) ?? [];
  const end = 2 * parseInt(length ?? "", 16);
  return {
    data: hex(digits),
    reason: end <= text.length ? new TextDecoder().decode(hexToBytes(text.slice(0, end))) : null,
  };
}

/** Returns whether an operation has a result that only the rows of its transaction hold. */
export const hasResult = (it: Operation) =>
  it.type === "contract" || (it.type === "bridge" && it.operation.type === "send");

/** Returns the calls among the rows of a transaction. */
export function callsOf(rows: Record[]): ContractCall[] {
  return rows
    .flatMap((row) => (row.table === "evm_receipt" ? row.calls : []))
    .map((call) => ({
      ...call,
      output: hex(call.output),
      logs: call.logs.map((log) => ({ address: log.address as Hex, topics: log.topics.map(hex), data: hex(log.data) })),
    }));
}

type CallResponse = { result: string | null; error: { code: number; message: string; data: string | null } | null };
const data = c.option({ ...c.bytes, parse: (json) => digitsOf("bytes", json) });
export const CallResponse: c.Codec<CallResponse> = c.struct({
  result: data,
  error: c.option(c.struct({ code: c.i32, message: c.string, data })),
});

/** The codes of EIP-1474 in which a node wraps an HTTP error, as `CODE: DETAIL`. */
const [RESOURCE_UNAVAILABLE, LIMIT_EXCEEDED] = [-32002, -32005];

/** Throws a temporary JSON-RPC error as the HTTP error that it wraps, so that it is retried. */
export function throwIfTemporary(response: CallResponse): CallResponse {
  const [, code, detail = ""] = /^([a-z_]+): (.*)$/s.exec(response.error?.message ?? "") ?? [];
  if (!code || code === "dropped" || code === "retired") return response;
  if (response.error?.code === RESOURCE_UNAVAILABLE) throw new ApiError(code, detail, 503);
  if (response.error?.code === LIMIT_EXCEEDED) throw new ApiError(code, detail, 429);
  return response;
}

/** Returns the output of an `eth_call`, or throws its error. */
export function outputOf({ result, error }: CallResponse): Hex {
  if (result !== null) return hex(result);
  if (!error) throw new ApiError("bad_response", "The response has neither a result nor an error.", 200);
  throw error.data === null
    ? new ApiError("call_failed", error.message, 200)
    : new RevertedError(error.message, decodeRevert(error.data));
}
