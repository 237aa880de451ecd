/** Paying: read a request, complete it, and confirm exactly what the passkey will sign. */

import { InvalidArgumentError, type Kanjo, KanjoError, type ledger, type Money } from "@kanjo/sdk";
import { Alert, Button, Stack, Text } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { useState } from "react";
import { Navigate, useLocation, useNavigate } from "react-router";
import { useKanjo } from "@/app/connection";
import { Amount, SafeText } from "@/components/values";
import { balanceOf, statesOf, transaction, useBalances, useOwner } from "./account";
import { AmountFields, isReference, type Terms, useSymbols } from "./AmountFields";
import { type Links, parseRequest } from "./links";
import { FullId, PasskeyButton, Problem, Screen, useT } from "./parts";
import { Scanner } from "./Scanner";
import { begin } from "./settlement";
import { readPayment, writePaidToken } from "./storage";

type Request = Links["pay"];

interface Quote {
  amount: Money;
  fee: Money;
  reference: string;
}

async function quote(kanjo: Kanjo, from: ledger.WalletId, to: ledger.WalletId, terms: Terms): Promise<Quote> {
  if (from === to) throw new KanjoError("same_wallet", "This is your own wallet.");
  const amount = (await kanjo.token(terms.token)).amount(terms.amount);
  if (amount.units === 0n || amount.units >= 1n << 128n) throw new InvalidArgumentError("amount", "is out of range");
  return { amount, fee: await kanjo.proveFee(from, amount), reference: terms.reference };
}

function Payee({ request: { to, name }, reference }: { request: Request; reference?: string }) {
  const t = useT();
  return (
    <>
      <dt>{t("pay.to")}</dt>
      <dd>
        <FullId value={to} />
      </dd>
      {name && (
        <>
          <dt>{t("pay.name")}</dt>
          <dd>
            <SafeText>{name}</SafeText>
            <small>{t("pay.unverified")}</small>
          </dd>
        </>
      )}
      {reference && (
        <>
          <dt>{t("pay.reference")}</dt>
          <dd>
            <SafeText>{reference}</SafeText>
          </dd>
        </>
      )}
    </>
  );
}

/** Only a warning: the wallet may have an overdraft. */
function Shortfall({ token, total }: { token: ledger.TokenId; total: bigint }) {
  const [t, { data }] = [useT(), useBalances()];
  if (!data) return null;
  const state = statesOf(data).find((it) => it.token === token);
  const balance = state ? balanceOf(state) : 0n;
  return (
    total > balance && (
      <Alert color="yellow" title={t("pay.short")}>
        {t("home.balance")} <Amount units={balance} token={token} />
      </Alert>
    )
  );
}

function Confirm({
  request,
  quote: { amount, fee, reference },
  onBack,
}: {
  request: Request;
  quote: Quote;
  onBack: () => void;
}) {
  const [t, owner, navigate, { token }] = [useT(), useOwner(), useNavigate(), amount];
  const signing = useMutation({
    async mutationFn() {
      const capped = transaction(owner).capFee({ amount, token, maxFee: fee });
      begin(await capped.pay({ to: request.to, amount, token, reference }).sign());
      writePaidToken(owner.user, token.id);
      await navigate("/wallet/payment", { replace: true });
    },
  });
  return (
    <Screen title={t("pay.confirmTitle")}>
      <div className="figure">
        <Amount units={amount.units} token={token} />
      </div>
      <dl className="card terms">
        <Payee request={request} reference={reference} />
        <dt>{t("pay.fee")}</dt>
        <dd>
          <Amount units={fee.units} token={token} />
        </dd>
        <dt>{t("pay.total")}</dt>
        <dd>
          <strong>
            <Amount units={amount.units + fee.units} token={token} />
          </strong>
        </dd>
      </dl>
      <Shortfall token={token.id} total={amount.units + fee.units} />
      <Text size="sm" c="dimmed">
        {t("pay.final")}
      </Text>
      <Stack gap="sm" mt="auto">
        <Problem error={signing.error} />
        <PasskeyButton loading={signing.isPending || signing.isSuccess} onClick={() => signing.mutate()}>
          {t("pay.confirm")}
        </PasskeyButton>
        <Button size="md" variant="subtle" disabled={signing.isPending} onClick={onBack}>
          {t("back")}
        </Button>
      </Stack>
    </Screen>
  );
}

/** Even a complete request starts here, so that a link can never replace a confirmation under a finger. */
function Details({ request }: { request: Request }) {
  const [t, kanjo, { wallet }, symbols] = [useT(), useKanjo(), useOwner(), useSymbols()];
  const [entered, setEntered] = useState<Partial<Terms>>({});
  const terms = {
    amount: request.amount ?? entered.amount ?? "",
    token: request.token ?? entered.token ?? symbols[0] ?? "",
    reference: request.reference || (entered.reference ?? ""),
  };
  const quoting = useMutation({ mutationFn: () => quote(kanjo, wallet, request.to, terms) });
  if (quoting.data) return <Confirm request={request} quote={quoting.data} onBack={quoting.reset} />;
  return (
    <Screen title={t("pay.title")} back="/wallet/pay">
      <dl className="card terms">
        <Payee request={request} reference={request.reference} />
        {request.amount && (
          <>
            <dt>{t("pay.amount")}</dt>
            <dd>
              <strong>
                {request.amount} {request.token}
              </strong>
            </dd>
          </>
        )}
      </dl>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          quoting.mutate();
        }}
      >
        <Stack>
          <AmountFields
            terms={terms}
            symbols={symbols}
            fixed={request}
            onChange={(change) => setEntered({ ...entered, ...change })}
          />
          <Problem error={quoting.error} />
          <Button
            size="lg"
            type="submit"
            loading={quoting.isPending}
            disabled={!terms.amount || !isReference(terms.reference)}
          >
            {t("pay.review")}
          </Button>
        </Stack>
      </form>
    </Screen>
  );
}

export function Pay() {
  const [t, { chain }, { user }, { search }] = [useT(), useKanjo(), useOwner(), useLocation()];
  const [isInDoubt] = useState(() => readPayment(user) !== null);
  const [{ request, error }, setRead] = useState<{ request?: Request; error?: unknown }>(() => {
    try {
      return search ? { request: parseRequest(chain, location.href) } : {};
    } catch (error) {
      return { error };
    }
  });
  if (isInDoubt) return <Navigate to="/wallet/payment" replace />;
  if (request) return <Details request={request} />;
  return (
    <Screen title={t("pay.title")}>
      <Problem error={error} />
      <Text>{t("pay.scan")}</Text>
      <Scanner label={t("pay.paste")} onText={(text) => setRead({ request: parseRequest(chain, text) })} />
    </Screen>
  );
}
