/** Exact amounts of money. Nothing here rounds or uses floating point. */

import { InvalidArgumentError } from "./errors.js";

/** An amount: a decimal string such as `"12.50"`, or {@link Money}. Numbers are refused. */
export type AmountInput = string | Money;
/** A token: its symbol, its number, or the result of `kanjo.token()`. */
export type TokenInput = string | number | Token;

/** The properties of a token that never change. */
export class Token {
  constructor(
    readonly id: number,
    readonly symbol: string,
    readonly decimals: number,
  ) {}

  /** Reads a decimal amount such as `"12.50"`. Refuses digits that the token cannot represent. */
  amount(amount: AmountInput): Money {
    if (amount instanceof Money) {
      if (amount.token.symbol === this.symbol && amount.token.decimals === this.decimals) return amount;
      throw new InvalidArgumentError("amount", `is in ${amount.token.symbol}, not in ${this.symbol}`);
    }
    const [, whole, fraction = ""] = (typeof amount === "string" && /^(\d{1,39})(?:\.(\d{1,64}))?$/.exec(amount)) || [];
    if (whole === undefined) throw new InvalidArgumentError("amount", 'expected a decimal string such as "12.50"');
    if (/[^0]/.test(fraction.slice(this.decimals))) {
      throw new InvalidArgumentError("amount", `${this.symbol} has ${this.decimals} decimal places`);
    }
    return this.units(BigInt(whole + fraction.slice(0, this.decimals).padEnd(this.decimals, "0")));
  }

  /** Returns an amount in smallest units, as the node's responses have them. */
  units(units: bigint): Money {
    if (typeof units !== "bigint") throw new InvalidArgumentError("units", "expected a bigint such as 1250n");
    return new Money(units, this);
  }
}

/** An amount of a token. It prints as a decimal with all of the token's places. */
export class Money {
  constructor(
    /** The amount in the token's smallest unit. */
    readonly units: bigint,
    readonly token: Token,
  ) {}

  toString(): string {
    const { decimals } = this.token;
    const [sign, magnitude] = this.units < 0n ? ["-", -this.units] : ["", this.units];
    const digits = magnitude.toString().padStart(decimals + 1, "0");
    return sign + (decimals === 0 ? digits : `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}`);
  }

  toJSON(): string {
    return this.toString();
  }
}
