/** Requesting a payment: a signed request for an amount, or a code that only names the wallet. */

import { ledger } from "@kanjo/sdk";
import { Alert, NativeSelect, Text } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { ArrowDownLeft, Check, TriangleAlert } from "lucide-react";
import { useEffect, useState } from "react";
import { useNavigate } from "react-router";
import { useKanjo } from "@/app/connection";
import { formatDuration } from "@/app/format";
import { useCommon, useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { Amount, SafeText } from "@/components/values";
import { bookedOf, statesOf, transaction, useBalances, useOwner } from "./account";
import { AmountFields, isReference, parseAmount, type Terms, useSymbols } from "./AmountFields";
import { formatLink } from "./links";
import { Party } from "./names";
import { LinkRow, PasskeyButton, Problem, QrCode, Screen, useT } from "./parts";

const VALIDITIES_MS = [15, 60, 24 * 60, 7 * 24 * 60, 30 * 24 * 60].map((minutes) => minutes * 60_000);
const REQUESTS_READ = 100;
const ENDED_REQUESTS_SHOWN = 5;

/** Tells the payee by how much its proven balances have risen, and whether that is the token it asked for. */
function Arrivals({ token: wanted }: { token?: ledger.TokenId }) {
  const [t, { data, error, isFetchedAfterMount, refetch }] = [useT(), useBalances()];
  useEffect(() => void refetch(), [refetch]);
  const [first, setFirst] = useState<typeof data>();
  // A cached balance may be old, and an earlier payment would then pass for a new one.
  if (!first && data && isFetchedAfterMount && !error) setFirst(data);
  if (!first || !data || error) return null;
  return statesOf(data).map((state) => {
    const before = statesOf(first).find(({ token }) => token === state.token);
    const gain = bookedOf(state) - (before ? bookedOf(before) : 0n);
    const isAsked = (wanted ?? state.token) === state.token;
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

/** The status of a paid request's payment, which may since have been refunded or reversed. */
function PaidStatus({ id }: { id: ledger.PaymentRequestId }) {
  const [t, common] = [useT(), useCommon()];
  const { data, error, isPending } = useLedger(
    ["phone", "request-payment", id],
    (kanjo, options) => kanjo.paymentRequest(id, options),
    { live: true },
  );
  if (isPending) return <span aria-busy>…</span>;
  const status = error ? undefined : data?.payment?.status;
  if (!status) return t("request.statuses.unknown");
  return status === "paid" ? t("request.statuses.paid") : common(`payment.statuses.${status}`);
}

/** The newest requests: those that are open, and a few that have ended. */
function Requests() {
  const [t, { wallet }] = [useT(), useOwner()];
  const { data, error } = useLedger(
    ["phone", "requests", wallet],
    (kanjo, options) =>
      kanjo.get(ledger.RecordPage, "records/payment_requests", { of: wallet, limit: REQUESTS_READ }, options),
    { live: true },
  );
  const all = data?.records.flatMap(({ record }) => (record.table === "payment_request" ? record : [])) ?? [];
  if (all.length === 0) return <Problem error={error} />;
  const ended = all.filter((it) => it.status !== "open").slice(0, ENDED_REQUESTS_SHOWN);
  return (
    <>
      <h2>{t("request.list")}</h2>
      <div className="card" role="group" aria-label={t("request.list")}>
        {[...all.filter((it) => it.status === "open"), ...ended].map(
          ({ id, amount_minor: amount, token, status, reference }) => (
            <LinkRow
              key={id}
              to={`/wallet/request/${id}`}
              icon={ArrowDownLeft}
              title={<Amount units={amount} token={token} />}
            >
              {status === "paid" ? <PaidStatus id={id} /> : t(`request.statuses.${status}`)}
              {reference && " · "}
              <SafeText>{reference}</SafeText>
            </LinkRow>
          ),
        )}
      </div>
    </>
  );
}

function Creation({ terms }: { terms: Terms }) {
  const [t, language, kanjo, owner, navigate] = [useT(), useLanguage(), useKanjo(), useOwner(), useNavigate()];
  const [validity, setValidity] = useState(`${VALIDITIES_MS[1]}`);
  const creating = useMutation({
    async mutationFn() {
      const [amount, expiresAt] = [await parseAmount(kanjo, terms), Date.now() + Number(validity)];
      const request = { amount, token: amount.token, reference: terms.reference, expiresAt };
      const { created } = await transaction(owner).requestPayment(request).submit();
      await navigate(`/wallet/request/${created[0]!.id}`);
    },
  });
  return (
    <>
      <NativeSelect
        size="md"
        label={t("request.validity")}
        data={VALIDITIES_MS.map((ms) => ({ value: `${ms}`, label: formatDuration(ms, language) }))}
        value={validity}
        onChange={(event) => setValidity(event.target.value)}
      />
      <Problem error={creating.error} />
      <PasskeyButton
        disabled={!isReference(terms.reference)}
        loading={creating.isPending || creating.isSuccess}
        onClick={() => creating.mutate()}
      >
        {t("request.create")}
      </PasskeyButton>
    </>
  );
}

export function Request() {
  const [t, { chain }, { wallet }, symbols] = [useT(), useKanjo(), useOwner(), useSymbols()];
  const [entered, setEntered] = useState<Partial<Terms>>({});
  const terms = { amount: "", token: symbols[0] ?? "", reference: "", ...entered };
  const unit = useLedger(["unit", terms.token], (kanjo, options) => kanjo.token(terms.token, options), {
    enabled: !!terms.token,
  });
  // Without an amount the payer may choose the token too, unless one was chosen here.
  const link = { to: wallet, token: entered.token, reference: terms.reference };
  return (
    <Screen title={t("request.title")}>
      {!terms.amount && <Arrivals key={link.token} token={link.token ? unit.data?.id : undefined} />}
      <AmountFields terms={terms} symbols={symbols} onChange={(change) => setEntered({ ...entered, ...change })} />
      <Problem error={unit.error} />
      {terms.amount ? (
        <Creation terms={terms} />
      ) : (
        <div className="card centered">
          <div className="qr-place">
            {isReference(terms.reference) && <QrCode text={formatLink("pay", chain, link)} label={t("request.code")} />}
          </div>
          <Party wallet={wallet} />
          <Text size="sm" c="dimmed" mt={8}>
            {t("request.unsigned")}
          </Text>
        </div>
      )}
      <Requests />
    </Screen>
  );
}
