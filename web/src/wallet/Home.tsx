/** Balances and the passbook. Every amount comes from a proof that this browser has verified. */

import { bookedBalance, isBooked, type JournalLine, type ledger } from "@kanjo/sdk";
import { ActionIcon, Alert, Button, Group } from "@mantine/core";
import {
  ArrowDownLeft,
  ArrowUpRight,
  ChevronLeft,
  ChevronRight,
  Clock,
  ScanLine,
  ShieldAlert,
  Snowflake,
} from "lucide-react";
import { useState } from "react";
import { Link, useParams } from "react-router";
import { shorten, timeZone } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { isForged, ProofMark } from "@/components/ProofMark";
import { Empty } from "@/components/states";
import { Amount, SafeText, Time } from "@/components/values";
import { balanceOf, bookedOf, statesOf, useBalanceOrder, useBalances, useOwner, useRecoveries } from "./account";
import { Problem, Proven, Screen, useT } from "./parts";
import { Returned } from "./Returned";
import { readPayment } from "./storage";

const RECENT_LINES = 4;
const PAGE_LINES = 50;

/** Returns the first or, for `day` 0, the last day of the month before, `back` months ago. */
function dateOf(back: number, day = 1): Date {
  const now = new Date();
  return new Date(now.getFullYear(), now.getMonth() - back, day, 12);
}

/** Proves one calendar month, and again whenever the balance has a new version. */
function useMonth({ wallet, token, version }: ledger.WalletStateRecord, back: number) {
  const [from, to] = [dateOf(back), dateOf(back - 1, 0)].map((date) => date.toLocaleDateString("sv"));
  return useLedger(["phone", "month", wallet, token, version, from], (kanjo, options) =>
    kanjo.proveStatement(wallet, { token, from, to, timeZone, ...options }),
  );
}

const walletOf = (account: ledger.Account) =>
  typeof account === "string"
    ? null
    : "balance" in account
      ? account.balance
      : "reserved" in account
        ? account.reserved
        : null;

/** The lines, newest first. Of the two lines of a hold or a release, one is enough. */
const linesOf = (lines: JournalLine[]) =>
  lines.filter(({ side, posting }) => isBooked(posting) || side === "credit").reverse();

function Line({ line, hasBalance }: { line: JournalLine; hasBalance: boolean }) {
  const { posting, side, time_ms, after } = line;
  const [t, { wallet }, isCredit] = [useT(), useOwner(), side === "credit"];
  const [booked, Arrow] = [isBooked(posting), isCredit ? ArrowDownLeft : ArrowUpRight];
  const other = walletOf(isCredit ? posting.from : posting.to);
  const kind =
    posting.kind === "payment"
      ? t(isCredit ? "kinds.received" : "kinds.paid")
      : t.or(`kinds.${posting.kind}`, posting.kind);
  return (
    <li className="row">
      <span className="badge" data-good={(booked && isCredit) || undefined}>
        {booked ? <Arrow size={18} /> : <Clock size={18} />}
      </span>
      <span className="grow">
        {/* A payer writes the reference, so it never stands in for the kind. */}
        <strong>
          {kind}{" "}
          {other && other !== wallet && posting.kind !== "fee" && (
            <span className="mono dimmed" title={other}>
              {shorten(other)}
            </span>
          )}
        </strong>
        {posting.reference && <SafeText>{posting.reference}</SafeText>}
        <Returned line={line} />
        <small>
          <Time ms={time_ms} />
        </small>
      </span>
      {booked ? (
        <span className="end">
          <Amount units={isCredit ? posting.amount : -posting.amount} token={posting.token} signed />
          {hasBalance && (
            <small>
              <Amount units={bookedBalance(after)} token={posting.token} />
            </small>
          )}
        </span>
      ) : (
        <span className="end dimmed">
          <Amount units={posting.amount} token={posting.token} />
          <small>{t("passbook.notBooked")}</small>
        </span>
      )}
    </li>
  );
}

function Lines({ month, limit, onMore }: { month: ReturnType<typeof useMonth>; limit: number; onMore?: () => void }) {
  const t = useT();
  return (
    <div className="card">
      <Proven query={month}>
        {({ fact }) => {
          const lines = linesOf(fact.lines);
          if (lines.length === 0) return <Empty title={t("passbook.empty")} />;
          return (
            <>
              <ul className="rows">
                {lines.slice(0, limit).map((line) => (
                  <Line key={`${line.transaction}-${line.number}-${line.side}`} line={line} hasBalance={!!onMore} />
                ))}
              </ul>
              {onMore && lines.length > limit && (
                <Button variant="subtle" fullWidth onClick={onMore}>
                  {t("passbook.more")}
                </Button>
              )}
            </>
          );
        }}
      </Proven>
    </div>
  );
}

function Recent({ state }: { state: ledger.WalletStateRecord }) {
  const [t, month] = [useT(), useMonth(state, 0)];
  return (
    <>
      <Group justify="space-between" mb={-8}>
        <h2>{t("home.recent")}</h2>
        {isForged(month.error) && <ProofMark query={month} />}
        <Button component={Link} to={`/wallet/passbook/${state.token}`} variant="subtle" size="compact-sm">
          {t("passbook.title")}
        </Button>
      </Group>
      <Lines month={month} limit={RECENT_LINES} />
    </>
  );
}

function Balance({ state }: { state: ledger.WalletStateRecord }) {
  const [t, reserved] = [useT(), state.extra?.reserved ?? 0n];
  return (
    <div className="balance">
      <small>{t(reserved > 0n ? "home.available" : "home.balance")}</small>
      <Amount units={balanceOf(state)} token={state.token} />
      {reserved > 0n && (
        <>
          <small>
            {t("home.reserved")} <Amount units={reserved} token={state.token} />
          </small>
          <small>
            {t("home.booked")} <Amount units={bookedOf(state)} token={state.token} />
          </small>
        </>
      )}
    </div>
  );
}

/** The freezes of a balance, as the node reports them. */
function Freezes({ token }: { token: ledger.TokenId }) {
  const [t, { wallet }] = [useT(), useOwner()];
  const { data } = useLedger(
    ["phone", "freezes", wallet, token],
    (kanjo, options) => kanjo.balance(wallet, token, options),
    {
      live: true,
    },
  );
  return data?.freezes.map(({ scope, direction, until_ms }) => (
    <Alert key={scope} color="red" icon={<Snowflake />} title={t(`frozen.${direction}`)}>
      {t(`frozen.${scope}`)}{" "}
      {until_ms === null ? (
        t("frozen.indefinite")
      ) : (
        <>
          {t("frozen.until")} <Time ms={until_ms} />
        </>
      )}
    </Alert>
  ));
}

function Alerts() {
  const [t, { user }] = [useT(), useOwner()];
  const recoveries = useRecoveries(user);
  return (
    <>
      {!!recoveries.data?.length && (
        <Alert color="red" icon={<ShieldAlert />} title={t("home.recovery")}>
          <Button component={Link} to="/wallet/settings/guardians" color="red" size="xs">
            {t("home.review")}
          </Button>
        </Alert>
      )}
      <Problem error={isForged(recoveries.error) && recoveries.error} />
      {readPayment(user) && (
        <Alert color="yellow" icon={<Clock />} title={t("payment.unknown")}>
          <Button component={Link} to="/wallet/payment" variant="default" size="xs">
            {t("home.review")}
          </Button>
        </Alert>
      )}
    </>
  );
}

export function Home() {
  const [t, balances, order] = [useT(), useBalances(), useBalanceOrder()];
  const [chosen, setChosen] = useState<ledger.TokenId>();
  return (
    <Screen title={t("title")} aside={<ProofMark query={balances} covers={t("home.covers")} />}>
      <Alerts />
      <Proven query={balances}>
        {(proof) => {
          const states = statesOf(proof).toSorted(order);
          const shown = states.find(({ token }) => token === chosen) ?? states[0];
          return (
            <>
              {shown ? (
                <Balance state={shown} />
              ) : (
                <div className="card">
                  <Empty title={t("home.empty")}>{t("home.emptyHint")}</Empty>
                </div>
              )}
              {shown && <Freezes token={shown.token} />}
              {states.length > 1 && (
                <div className="chips" role="group" aria-label={t("home.others")}>
                  {states
                    .filter((it) => it !== shown)
                    .map((state) => (
                      <button key={state.token} type="button" onClick={() => setChosen(state.token)}>
                        <Amount units={balanceOf(state)} token={state.token} />
                      </button>
                    ))}
                </div>
              )}
              <Group grow gap="sm">
                <Button component={Link} to="/wallet/pay" size="lg" leftSection={<ScanLine size={20} />}>
                  {t("pay.title")}
                </Button>
                <Button
                  component={Link}
                  to="/wallet/request"
                  size="lg"
                  variant="light"
                  leftSection={<ArrowDownLeft size={20} />}
                >
                  {t("request.title")}
                </Button>
              </Group>
              {shown && <Recent state={shown} />}
            </>
          );
        }}
      </Proven>
    </Screen>
  );
}

function Months({ state }: { state: ledger.WalletStateRecord }) {
  const [t, language] = [useT(), useLanguage()];
  const [{ back, limit }, setView] = useState({ back: 0, limit: PAGE_LINES });
  const month = useMonth(state, back);
  const go = (months: number) => () => setView({ back: back - months, limit: PAGE_LINES });
  return (
    <Screen
      title={t("passbook.title")}
      back="/wallet"
      aside={<ProofMark query={month} covers={t("passbook.covers")} />}
    >
      <Group justify="space-between">
        <ActionIcon variant="default" size={40} aria-label={t("passbook.earlier")} onClick={go(-1)}>
          <ChevronLeft />
        </ActionIcon>
        <h2 aria-live="polite">{dateOf(back).toLocaleDateString(language, { year: "numeric", month: "long" })}</h2>
        <ActionIcon variant="default" size={40} aria-label={t("passbook.later")} onClick={go(1)} disabled={back === 0}>
          <ChevronRight />
        </ActionIcon>
      </Group>
      {month.data && !month.error && (
        <dl className="card terms">
          <dt>{t("passbook.opening")}</dt>
          <dd>
            <Amount units={bookedBalance(month.data.fact.opening)} token={state.token} />
          </dd>
          <dt>{t("passbook.closing")}</dt>
          <dd>
            <Amount units={bookedBalance(month.data.fact.closing)} token={state.token} />
          </dd>
          {month.data.fact.closing.reserved > 0n && (
            <>
              <dt>{t("passbook.held")}</dt>
              <dd>
                <Amount units={month.data.fact.closing.reserved} token={state.token} />
              </dd>
              <dt>{t("home.available")}</dt>
              <dd>
                <Amount units={month.data.fact.closing.balance} token={state.token} />
              </dd>
            </>
          )}
        </dl>
      )}
      <Lines month={month} limit={limit} onMore={() => setView({ back, limit: limit + PAGE_LINES })} />
    </Screen>
  );
}

export function Passbook() {
  const [t, { token }, balances] = [useT(), useParams(), useBalances()];
  const state = balances.data && statesOf(balances.data).find((it) => `${it.token}` === token);
  if (state && !isForged(balances.error)) return <Months state={state} />;
  return (
    <Screen title={t("passbook.title")} back="/wallet">
      <Proven query={balances}>{() => <Empty title={t("passbook.empty")} />}</Proven>
    </Screen>
  );
}
