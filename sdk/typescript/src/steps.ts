/** What the generated and the hand-written methods of the transaction builder share. */

import type { Account } from "./account.js";
import type { Label, Time } from "./arguments.js";
import type { Kanjo } from "./client.js";
import { parseField, u64 } from "./codec.js";
import { InvalidArgumentError, refuseUnknown } from "./errors.js";
import { Operation, type LabelTarget } from "./ledger.js";
import type { AmountInput, TokenInput } from "./money.js";

/**
 * Returns operations, given the index that the first of them will have. It may have to ask a node.
 */
type Step = (index: number) => Operation[] | Promise<Operation[]>;
type Build = () => Operation | Promise<Operation>;

/** Returns the argument `name` as the ledger counts time. */
export const milliseconds = (name: string, time: Time) =>
  parseField(name, u64, time instanceof Date ? time.getTime() : time);

/** Throws if `given` has text in a place where its `parsed` form has a `bigint`. */
function refuseText(given: unknown, parsed: unknown, path: string[]): void {
  if (typeof given === "string" && typeof parsed === "bigint") {
    throw new InvalidArgumentError(path.join("."), `expected a bigint in smallest units, such as ${parsed}n`);
  }
  if (!given || !parsed || typeof given !== "object") return;
  for (const [key, value] of Object.entries(given)) {
    refuseText(value, (parsed as Record<string, unknown>)[key], [...path, key]);
  }
}

/**
 * Refuses text for an amount inside a value of the ledger, such as an action. The codec would read
 * `"5"` as 0.05 USD there, whereas it means 5.00 USD as the argument of a builder.
 */
export function withExactUnits(operation: Operation): Operation {
  refuseText(operation, Operation.parse(operation), []);
  return operation;
}

/** Returns a `label` operation, unless the label is empty. */
export function labelOf(target: LabelTarget, { externalId, category, metadata, ...rest }: Label): Operation[] {
  refuseUnknown(rest);
  const isEmpty = externalId === undefined && category === undefined && metadata === undefined;
  return isEmpty ? [] : [{ type: "label", target, external_id: externalId, category, metadata }];
}

/** The steps of a transaction, which run when it is signed. */
export abstract class Steps {
  readonly #steps: Step[] = [];

  protected constructor(
    protected readonly kanjo: Kanjo,
    protected readonly author: Account,
    protected readonly signal: AbortSignal | undefined,
  ) {}

  protected step(step: Step): this {
    this.#steps.push(step);
    return this;
  }

  /** Adds an operation, unless there are further arguments. */
  protected strict(rest: object, build: Build): this {
    return this.step(async () => {
      refuseUnknown(rest);
      return [await build()];
    });
  }

  /** Adds an operation that moves money, and its label. `label` holds the remaining arguments. */
  protected labelled(label: Label, build: Build): this {
    return this.step(async (operation) => {
      const labels = labelOf({ operation }, label);
      return [await build(), ...labels];
    });
  }

  /** Runs the steps, and appends their operations. */
  protected async appendTo(operations: Operation[]): Promise<void> {
    for (const step of this.#steps) operations.push(...(await step(operations.length)));
  }

  /** Returns the token's number and the amount in smallest units. */
  protected async money(input: TokenInput, amount: AmountInput) {
    const token = await this.kanjo.prover.token(input, this.signal);
    return { token: token.id, amount_minor: token.amount(amount).units };
  }

  protected async tokenNumber(token: TokenInput): Promise<number> {
    return (await this.kanjo.prover.token(token, this.signal)).id;
  }
}
