/** Balances and the passbook. Every amount comes from a proof that this browser has verified. */

import { bookedBalance, isBooked, type JournalLine, type ledger, type VerifiedStatement } from "@kanjo/sdk";
import { ActionIcon, Alert, Button, Group } from "@mantine/core";
import { ArrowDownLeft, ChevronLeft, ChevronRight, Clock, ScanLine, ShieldAlert, Snowflake } from "lucide-react";
import { useState } from "react";
import { Link, useParams } from "react-router";
import { timeZone } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { isForged, ProofMark } from "@/components/ProofMark";
import { Empty } from "@/components/states";
import { Amount, BalanceAmount, Time } from "@/components/values";
import {
  balanceOf,
  bookedOf,
  statesOf,
  useBalanceOrder,
  useBalances,
  useGuardianChanges,
  useOwner,
  useRecoveries,
} from "./account";
import { Line, useReturns } from "./Line";
import { Problem, Proven, Screen, useT } from "./parts";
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

/** The lines, newest first. Of the two lines of a hold or a release, one is enough. */
const linesOf = (lines: JournalLine[]) =>
  lines.filter(({ side, posting }) => isBooked(posting) || side === "credit").reverse();

interface LinesProps {
  /** The version of the balance. */
  version: number;
  limit: number;
  onMore?: () => void;
}

function Rows({ statement, version, limit, onMore }: LinesProps & { statement: VerifiedStatement }) {
  const [t, lines, returns] = [useT(), linesOf(statement.lines), useReturns(statement, version)];
  return (
    <>
      {returns.error && <Alert color="yellow" radius={0} title={t("passbook.unchecked")} />}
      <ul className="rows">
        {lines.slice(0, limit).map((line) => (
          <Line
            key={`${line.transaction}-${line.number}-${line.side}`}
            {...{ line, version }}
            returns={returns.data}
            hasBalance={!!onMore}
          />
        ))}
      </ul>
      {onMore && lines.length > limit && (
        <Button variant="subtle" fullWidth onClick={onMore}>
          {t("passbook.more")}
        </Button>
      )}
    </>
  );
}

function Lines({ month, ...rows }: LinesProps & { month: ReturnType<typeof useMonth> }) {
  const t = useT();
  return (
    <div className="card">
      <Proven query={month}>
        {({ fact }) =>
          fact.lines.length > 0 ? <Rows statement={fact} {...rows} /> : <Empty title={t("passbook.empty")} />
        }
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
      <Lines month={month} version={state.version} limit={RECENT_LINES} />
    </>
  );
}

function Balance({ state }: { state: ledger.WalletStateRecord }) {
  const [t, reserved] = [useT(), state.extra?.reserved_minor ?? 0n];
  return (
    <div className="balance">
      <small>{t(reserved > 0n ? "home.available" : "home.balance")}</small>
      <BalanceAmount units={balanceOf(state)} wallet={state.wallet} token={state.token} />
      {reserved > 0n && (
        <>
          <small>
            {t("home.reserved")} <Amount units={reserved} token={state.token} />
          </small>
          <small>
            {t("home.booked")} <BalanceAmount units={bookedOf(state)} wallet={state.wallet} token={state.token} />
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
  return data?.freezes.map(({ action, scope, direction, until_ms }) => (
    <Alert key={action} color="red" icon={<Snowflake />} title={t(`frozen.${direction}`)}>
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
  const [recoveries, changes] = [useRecoveries(user), useGuardianChanges(user)];
  const isRecovering = !!recoveries.data?.length;
  return (
    <>
      {(isRecovering || !!changes.data?.length) && (
        <Alert color="red" icon={<ShieldAlert />} title={t(isRecovering ? "home.recovery" : "guardians.changing")}>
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
                        <BalanceAmount units={balanceOf(state)} wallet={state.wallet} token={state.token} />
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
            <BalanceAmount units={bookedBalance(month.data.fact.opening)} wallet={state.wallet} token={state.token} />
          </dd>
          <dt>{t("passbook.closing")}</dt>
          <dd>
            <BalanceAmount units={bookedBalance(month.data.fact.closing)} wallet={state.wallet} token={state.token} />
          </dd>
          {month.data.fact.closing.reserved_minor > 0n && (
            <>
              <dt>{t("passbook.held")}</dt>
              <dd>
                <Amount units={month.data.fact.closing.reserved_minor} token={state.token} />
              </dd>
              <dt>{t("home.available")}</dt>
              <dd>
                <BalanceAmount
                  units={month.data.fact.closing.balance_minor}
                  wallet={state.wallet}
                  token={state.token}
                />
              </dd>
            </>
          )}
        </dl>
      )}
      <Lines
        month={month}
        version={state.version}
        limit={limit}
        onMore={() => setView({ back, limit: limit + PAGE_LINES })}
      />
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
