/** The fields that paying and requesting share. */

import { InvalidArgumentError, type Kanjo, type Money } from "@kanjo/sdk";
import { Group, NativeSelect, TextInput } from "@mantine/core";
import { useKanjo } from "@/app/connection";
import { useLedger } from "@/app/queries";
import { statesOf, useBalanceOrder, useBalances } from "./account";
import { byteLength, REFERENCE_BYTES_MAX } from "./links";
import { useT } from "./parts";

export interface Terms {
  amount: string;
  token: string;
  reference: string;
}

/** Returns the symbols of the wallet's tokens, and then those of the genesis. */
export function useSymbols(): string[] {
  const [{ genesis }, { data }, order] = [useKanjo(), useBalances(), useBalanceOrder()];
  const held = (data ? statesOf(data) : []).toSorted(order).map(({ token }) => token);
  const tokens = useLedger(["phone", "symbols", held], (kanjo, options) =>
    Promise.all(held.map((it) => kanjo.token(it, options))),
  );
  const known = tokens.data ?? held.flatMap((id) => genesis.tokens[id - 1] ?? []);
  return [...new Set([...known, ...genesis.tokens].map(({ symbol }) => symbol))];
}

/** Turns the full-width digits of Japanese keyboards into ASCII. A comma is ambiguous, so it stays. */
const normalise = (amount: string) => amount.normalize("NFKC").trim();

export const isReference = (reference: string) => byteLength(reference) <= REFERENCE_BYTES_MAX;

/** Throws `InvalidArgumentError` unless the ledger can move this amount. */
export async function parseAmount(kanjo: Kanjo, terms: Terms): Promise<Money> {
  const amount = (await kanjo.token(terms.token)).amount(terms.amount);
  if (amount.units === 0n || amount.units >= 1n << 128n) throw new InvalidArgumentError("amount", "is out of range");
  return amount;
}

interface Props {
  terms: Terms;
  symbols: string[];
  /** The terms that a request has set. */
  fixed?: Partial<Terms>;
  onChange: (change: Partial<Terms>) => void;
}

export function AmountFields({ terms: { amount, token, reference }, symbols, fixed = {}, onChange }: Props) {
  const t = useT();
  return (
    <>
      {!fixed.amount && (
        <Group align="end" gap="sm" wrap="nowrap">
          {/* An amount fixes its token, which would otherwise follow the balances. */}
          <TextInput
            size="lg"
            flex={1}
            label={t("pay.amount")}
            inputMode="decimal"
            autoComplete="off"
            value={amount}
            onChange={(event) => onChange({ amount: normalise(event.target.value), token })}
          />
          <NativeSelect
            size="lg"
            label={t("pay.token")}
            data={fixed.token ? [fixed.token] : symbols}
            value={token}
            onChange={(event) => onChange({ token: event.target.value })}
          />
        </Group>
      )}
      {!fixed.reference && (
        <TextInput
          size="md"
          label={t("pay.reference")}
          description={t("pay.referenceHint")}
          error={!isReference(reference) && t("pay.referenceTooLong")}
          value={reference}
          onChange={(event) => onChange({ reference: event.target.value })}
        />
      )}
    </>
  );
}
