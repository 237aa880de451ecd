/** Paying: read a request, complete it, and confirm exactly what the passkey will sign. */

import { type Kanjo, KanjoError, type ledger, type Money } from "@kanjo/sdk";
import { Alert, Button, Checkbox, Stack, Text } from "@mantine/core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { ArrowUpRight, CopyCheck, TriangleAlert } from "lucide-react";
import { useId, useState } from "react";
import { Navigate, useLocation, useNavigate } from "react-router";
import { useKanjo } from "@/app/connection";
import { useLedger } from "@/app/queries";
import { PaymentBadge } from "@/components/payments";
import { Loading } from "@/components/states";
import { Amount, SafeText, Time } from "@/components/values";
import { balanceOf, statesOf, transaction, useBalances, useOwner } from "./account";
import { AmountFields, isReference, parseAmount, type Terms, useSymbols } from "./AmountFields";
import {
  DUPLICATE_DAYS,
  findDuplicate,
  type Invoice,
  moneyToPay,
  readInvoice,
  readOpenRequest,
  readRecentPayees,
  readRegistration,
  type Registration,
} from "./checks";
import { type Links, parseRequest } from "./links";
import { isMismatch, NamedWallet, NameWarning, ShortParty } from "./names";
import { PasskeyButton, Problem, RowContent, Screen, useT } from "./parts";
import { Scanner } from "./Scanner";
import { begin } from "./settlement";
import { readPayees, readPayment, RECENT_PAYEES_MAX, writePaidToken } from "./storage";

interface Payee {
  invoice: Invoice;
  registration: Registration;
}

interface Quote {
  amount: Money;
  fee: Money;
  reference: string;
  duplicate: Awaited<ReturnType<typeof findDuplicate>>;
}

async function quote(kanjo: Kanjo, from: ledger.WalletId, { to, signed }: Invoice, terms: Terms): Promise<Quote> {
  if (from === to) throw new KanjoError("same_wallet", "This is your own wallet.");
  const [asked, { reference }] = [await parseAmount(kanjo, terms), terms];
  const amount = signed ? await moneyToPay(kanjo, from, asked) : asked;
  const [fee, duplicate] = await Promise.all([
    kanjo.proveFee(from, amount),
    findDuplicate(kanjo, from, { to, amount, reference }),
    signed && readOpenRequest(kanjo, signed.id),
  ]);
  return { amount, fee, reference, duplicate };
}

function PayeeTerms({ invoice: { to, signed }, registration, reference }: Payee & { reference?: string }) {
  const t = useT();
  return (
    <>
      <dt>{t("pay.to")}</dt>
      <dd>
        <NamedWallet wallet={to} name={registration.status === "attested" ? registration.name : null} />
      </dd>
      <dt>{t("pay.request")}</dt>
      <dd>
        {t(signed ? "pay.signed" : "pay.unsigned")}
        {signed ? (
          <div className="dimmed note">
            {t("request.until")} <Time ms={signed.expires_ms} />
          </div>
        ) : (
          <small>{t("pay.unsignedHint")}</small>
        )}
      </dd>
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

function DuplicateWarning({ duplicate }: Pick<Quote, "duplicate">) {
  const t = useT();
  if (duplicate === "unknown")
    return (
      <Alert color="yellow" icon={<TriangleAlert />} title={t("pay.unchecked")}>
        {t("pay.uncheckedHint", { days: DUPLICATE_DAYS })}
      </Alert>
    );
  return (
    duplicate && (
      <Alert color="red" icon={<CopyCheck />} title={t("pay.duplicate")}>
        {t("pay.duplicateHint")}
        <div>
          <Time ms={duplicate.time_ms} style="dateTime" /> <PaymentBadge status={duplicate.status} />
        </div>
      </Alert>
    )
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

function Confirm({ payee, quote, onBack }: { payee: Payee; quote: Quote; onBack: () => void }) {
  const [t, kanjo, owner, navigate] = [useT(), useKanjo(), useOwner(), useNavigate()];
  const [{ amount, fee, reference }, { to, signed, name }] = [quote, payee.invoice];
  const [{ duplicate, isAccepted }, setWarning] = useState({ duplicate: quote.duplicate, isAccepted: false });
  const [{ token }, names] = [amount, { registration: payee.registration, claimed: name }];
  const earlier = duplicate === "unknown" ? null : duplicate;
  const needsConsent = isMismatch(names) || !!earlier;
  const signing = useMutation({
    async mutationFn() {
      // Someone may have paid while this screen was open.
      if (signed) await readOpenRequest(kanjo, signed.id);
      else if (duplicate !== "unknown") {
        const latest = await findDuplicate(kanjo, owner.wallet, { to, amount, reference });
        if (latest && (latest === "unknown" || latest.id !== earlier?.id))
          return setWarning({ duplicate: latest, isAccepted: false });
      }
      const capped = transaction(owner).capFee({ amount, token, maxFee: fee });
      const payment = signed
        ? capped.payRequest({ request: signed.id, to, amount, token })
        : capped.pay({ to, amount, token, reference });
      begin(await payment.sign());
      writePaidToken(owner.user, token.id);
      await navigate("/wallet/payment", { replace: true });
      return true;
    },
  });
  return (
    <Screen title={t("pay.confirmTitle")}>
      <NameWarning {...names} />
      <div className="figure">
        <Amount units={amount.units} token={token} />
      </div>
      <dl className="card terms">
        <PayeeTerms {...payee} reference={reference} />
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
      <DuplicateWarning duplicate={duplicate} />
      <Shortfall token={token.id} total={amount.units + fee.units} />
      <Text size="sm" c="dimmed">
        {t("pay.final")}
      </Text>
      <Stack gap="sm" mt="auto">
        <Problem error={signing.error} />
        {needsConsent && (
          <Checkbox
            size="md"
            label={t("pay.anyway")}
            checked={isAccepted}
            onChange={(event) => setWarning({ duplicate, isAccepted: event.target.checked })}
          />
        )}
        <PasskeyButton
          disabled={needsConsent && !isAccepted}
          loading={signing.isPending || !!signing.data}
          onClick={() => signing.mutate()}
        >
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
function Details({ payee }: { payee: Payee }) {
  const [t, kanjo, { wallet }, symbols, { invoice }] = [useT(), useKanjo(), useOwner(), useSymbols(), payee];
  const [entered, setEntered] = useState<Partial<Terms>>({});
  const terms = {
    amount: invoice.amount ?? entered.amount ?? "",
    token: invoice.token ?? entered.token ?? symbols[0] ?? "",
    reference: invoice.reference || (entered.reference ?? ""),
  };
  const quoting = useMutation({ mutationFn: () => quote(kanjo, wallet, invoice, terms) });
  if (quoting.data) return <Confirm payee={payee} quote={quoting.data} onBack={quoting.reset} />;
  return (
    <Screen title={t("pay.title")} back="/wallet/pay">
      <NameWarning registration={payee.registration} claimed={invoice.name} />
      <dl className="card terms">
        <PayeeTerms {...payee} reference={invoice.reference} />
        {invoice.amount && (
          <>
            <dt>{t("pay.amount")}</dt>
            <dd>
              <strong>
                {invoice.signed ? (
                  <Amount units={invoice.signed.amount_minor} token={invoice.signed.token} />
                ) : (
                  `${invoice.amount} ${invoice.token}`
                )}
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
          {!invoice.signed && (
            <AmountFields
              terms={terms}
              symbols={symbols}
              fixed={invoice}
              onChange={(change) => setEntered({ ...entered, ...change })}
            />
          )}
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

/** Reads the request and the payee's name once, so that neither changes during the confirmation. */
function Lookup({ link }: { link: Links["pay"] }) {
  const [t, kanjo] = [useT(), useKanjo()];
  const { data, error } = useQuery({
    queryKey: ["phone", "payee", useId()],
    async queryFn(): Promise<Payee> {
      const invoice = await readInvoice(kanjo, link);
      return { invoice, registration: await readRegistration(kanjo, invoice.to) };
    },
    staleTime: Infinity,
    gcTime: 0,
  });
  if (data) return <Details payee={data} />;
  return (
    <Screen title={t("pay.title")} back="/wallet/pay">
      {error ? <Problem error={error} /> : <Loading />}
    </Screen>
  );
}

function RecentPayees({ onChoose }: { onChoose: (to: ledger.WalletId) => void }) {
  const [t, { user, wallet }] = [useT(), useOwner()];
  const { data = [], isPending } = useLedger(["phone", "payees", wallet], (kanjo, options) =>
    readRecentPayees(kanjo, wallet, options),
  );
  // Anyone can push the user's own payments out of the node's newest page, by sending it small ones.
  const payees = [...new Set([...data, ...readPayees(user)])].slice(0, RECENT_PAYEES_MAX);
  if (isPending || payees.length === 0) return null;
  return (
    <>
      <h2>{t("pay.recent")}</h2>
      <div className="card" role="group" aria-label={t("pay.recent")}>
        {payees.map((to) => (
          <button key={to} type="button" className="row" onClick={() => onChoose(to)}>
            <RowContent icon={ArrowUpRight} title={<ShortParty wallet={to} />} />
          </button>
        ))}
      </div>
    </>
  );
}

export function Pay() {
  const [t, { chain }, { user }, { search }] = [useT(), useKanjo(), useOwner(), useLocation()];
  const [isInDoubt] = useState(() => readPayment(user) !== null);
  const [{ request, error }, setRead] = useState<{ request?: Links["pay"]; error?: unknown }>(() => {
    try {
      return search ? { request: parseRequest(chain, location.href) } : {};
    } catch (error) {
      return { error };
    }
  });
  if (isInDoubt) return <Navigate to="/wallet/payment" replace />;
  if (request) return <Lookup link={request} />;
  return (
    <Screen title={t("pay.title")}>
      <Problem error={error} />
      <Text>{t("pay.scan")}</Text>
      <Scanner label={t("pay.paste")} onText={(text) => setRead({ request: parseRequest(chain, text) })} />
      <RecentPayees onChoose={(to) => setRead({ request: { to } })} />
    </Screen>
  );
}
