/** Requesting a payment with a QR code. */

import type { ledger } from "@kanjo/sdk";
import { Alert, TextInput } from "@mantine/core";
import { Check, TriangleAlert } from "lucide-react";
import { useEffect, useState } from "react";
import { useKanjo } from "@/app/connection";
import { useLedger } from "@/app/queries";
import { Amount } from "@/components/values";
import { bookedOf, statesOf, useBalances, useOwner } from "./account";
import { AmountFields, isReference, type Terms, useSymbols } from "./AmountFields";
import { formatLink, NAME_CHARS_MAX } from "./links";
import { FullId, Problem, QrCode, Screen, useT } from "./parts";

/** Tells the payee by how much its proven balances have risen, and whether that is what it asked for. */
function Arrivals({ token: wanted, units }: { token?: ledger.TokenId; units?: bigint }) {
  const [t, { data, error, isFetchedAfterMount, refetch }] = [useT(), useBalances()];
  useEffect(() => void refetch(), [refetch]);
  const [first, setFirst] = useState<typeof data>();
  // A cached balance may be old, and an earlier payment would then pass for a new one.
  if (!first && data && isFetchedAfterMount && !error) setFirst(data);
  if (!first || !data || error) return null;
  return statesOf(data).map((state) => {
    const before = statesOf(first).find(({ token }) => token === state.token);
    const gain = bookedOf(state) - (before ? bookedOf(before) : 0n);
    const isAsked = (wanted ?? state.token) === state.token && (units ?? gain) === gain;
    return (
      gain > 0n && (
        <Alert
          key={state.token}
          color={isAsked ? "green" : "yellow"}
          icon={isAsked ? <Check /> : <TriangleAlert />}
          title={t(isAsked ? "request.arrived" : "request.differs")}
        >
          <Amount units={gain} token={state.token} signed />
        </Alert>
      )
    );
  });
}

export function Request() {
  const [t, { chain }, { wallet }, symbols] = [useT(), useKanjo(), useOwner(), useSymbols()];
  const [entered, setEntered] = useState<Partial<Terms>>({});
  const [name, setName] = useState("");
  const terms = { amount: "", token: symbols[0] ?? "", reference: "", ...entered };
  const unit = useLedger(["unit", terms.token], (kanjo, options) => kanjo.token(terms.token, options), {
    enabled: !!terms.token,
  });

  let [amount, error]: [string | undefined, unknown] = [undefined, unit.error];
  try {
    amount = terms.amount ? unit.data?.amount(terms.amount).toString() : undefined;
  } catch (invalid) {
    error = invalid;
  }
  // Without an amount the payer may choose the token too, unless one was chosen here.
  const request = { to: wallet, token: amount ? terms.token : entered.token, amount, reference: terms.reference, name };
  const isComplete = (amount || !terms.amount) && isReference(terms.reference);
  return (
    <Screen title={t("request.title")}>
      <Arrivals
        key={`${request.token} ${amount}`}
        token={request.token ? unit.data?.id : undefined}
        units={amount ? unit.data?.amount(amount).units : undefined}
      />
      <div className="card centered">
        <div className="qr-place">
          {isComplete && <QrCode text={formatLink("pay", chain, request)} label={t("request.code")} />}
        </div>
        <FullId value={wallet} />
      </div>
      <AmountFields terms={terms} symbols={symbols} onChange={(change) => setEntered({ ...entered, ...change })} />
      <Problem error={error} />
      <TextInput
        size="md"
        label={t("request.name")}
        description={t("request.nameHint")}
        maxLength={NAME_CHARS_MAX}
        value={name}
        onChange={(event) => setName(event.target.value)}
      />
    </Screen>
  );
}
