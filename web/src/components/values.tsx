/** Amounts, times, ids and untrusted text. */

import { balanceKey, type ledger, userId, walletId } from "@kanjo/sdk";
import { ActionIcon } from "@mantine/core";
import { useClipboard } from "@mantine/hooks";
import { Check, Copy } from "lucide-react";
import { Link } from "react-router";
import { useKanjo } from "../app/connection";
import { formatAmount, formatNumber, formatTime, reveal, shorten, type TimeStyle, type Unit } from "../app/format";
import { useCommon, useLanguage } from "../app/i18n";
import { useIdentity, useLedger, useToken } from "../app/queries";

/** Text that someone else wrote: a reference, name or label. */
export function SafeText({ children }: { children: string | null | undefined }) {
  return <bdi className="safe-text">{reveal(children ?? "")}</bdi>;
}

interface AmountProps {
  /** In the token's smallest unit. */
  units: bigint;
  /** A token's number is resolved by a proof. Pass a `Unit` only if it is proven, or nothing is marked as verified. */
  token: ledger.TokenId | Unit;
  /** Whether a positive amount is green and has a plus sign. */
  signed?: boolean;
}

function AmountOfToken({ token, ...amount }: AmountProps & { token: ledger.TokenId }) {
  const [t, { data, isPending }] = [useCommon(), useToken(token)];
  if (data) return <Amount {...amount} token={data} />;
  return (
    <span className="dimmed">{isPending ? "…" : t("rawUnits", { units: formatNumber(amount.units), token })}</span>
  );
}

/** An exact amount in major units, with its symbol. */
export function Amount({ units, token, signed }: AmountProps) {
  if (typeof token === "number") return <AmountOfToken {...{ units, token, signed }} />;
  const [isGain, text] = [signed && units > 0n, formatAmount(units, token)];
  return (
    <span className={isGain ? "amount good" : "amount"} data-long={text.length > 18 || undefined}>
      {isGain && "+"}
      {text} <small>{reveal(token.symbol)}</small>
    </span>
  );
}

/**
 * A wallet's balance. If its category's normal side is debit, as for a loan, a balance below zero
 * is an ordinary debit balance and no overdraft.
 */
export function BalanceAmount({ wallet, ...amount }: { wallet: string; token: ledger.TokenId; units: bigint }) {
  const [t, { token, units }] = [useCommon(), amount];
  const { data: isDebitNormal } = useLedger(
    ["is-debit-normal", wallet, token],
    async (kanjo, options) => {
      const { fact } = await kanjo.proveRow("classifications", balanceKey(wallet, token), options);
      return fact.kind === "state" && fact.record.table === "classification" && fact.record.normal_side === "debit";
    },
    { enabled: units < 0n, staleMs: 60_000 },
  );
  if (units >= 0n || !isDebitNormal) return <Amount {...amount} />;
  return (
    <>
      <Amount units={-units} token={token} /> <small className="nowrap">{t("debitBalance")}</small>
    </>
  );
}

/** A token's proven symbol. */
export function TokenSymbol({ token }: { token: ledger.TokenId }) {
  const { data } = useToken(token);
  return data ? reveal(data.symbol) : `#${token}`;
}

/** What a posting says beyond its time and amount: its value date, its interest period, or the other bank or ledger. */
export function PostingNotes({ posting: { value_date, item, from, to } }: { posting: ledger.Posting }) {
  const t = useCommon();
  const [bank] = [from, to].flatMap((it) => (typeof it === "object" && "interbank" in it ? [it.interbank.token] : []));
  const notes = [
    bank !== undefined && (
      <>
        {t("posting.otherBank")} <TokenSymbol token={bank} />
      </>
    ),
    [from, to].some((it) => typeof it === "object" && "remote" in it) && t("posting.otherLedger"),
    item && "period" in item && t("posting.period", item.period.period),
    value_date && t("posting.valueDate", { date: value_date }),
  ];
  return notes.map(
    (note, index) =>
      note && (
        <small key={index} className="dimmed sub-line">
          {note}
        </small>
      ),
  );
}

/** Returns the wallet that pays or is paid through an account of the journal, at any bank and on any ledger. */
export function walletOf(account: ledger.Account): ledger.WalletId | null {
  if (typeof account === "string" || "netting" in account) return null;
  if ("remote" in account) return account.remote.wallet;
  return "balance" in account ? account.balance : "reserved" in account ? account.reserved : account.interbank.wallet;
}

/** A time in the viewer's zone. Without a `style`, today's times have no date. */
export function Time({ ms, style }: { ms: number; style?: TimeStyle }) {
  const [language, date] = [useLanguage(), new Date(ms)];
  const isToday = date.toDateString() === new Date().toDateString();
  return (
    <time
      className={style === "full" ? undefined : "nowrap"}
      dateTime={date.toJSON()}
      title={formatTime(ms, language, "full")}
    >
      {formatTime(ms, language, style ?? (isToday ? "time" : "dateTime"))}
    </time>
  );
}

const ROUTES: Record<string, string> = {
  kju1: "users",
  kjw1: "wallets",
  kjp1: "records/pending_payments",
  kjr1: "records/payment_requests",
  kjb1: "records/bundles",
  kjs1: "records/schedules",
  kja1: "records/actions",
  kjc1: "records/claims",
  kjn1: "records/nettings",
  kjo1: "orders",
  kjz1: "records/zone_clients",
  kjg1: "bridges",
};

/** Returns the explorer's route for an id with a prefix, such as a wallet's. */
export function routeOf(id: string): string | undefined {
  const route = /^kj[a-z]1[a-z\d]+$/.test(id) && ROUTES[id.slice(0, 4)];
  return route ? `/${route}/${id}` : undefined;
}

interface IdProps {
  value: string;
  /** Marks a hash as a transaction's id, which then links to it. */
  transaction?: boolean;
  /** The link's route, or `null` for none. By default it follows from the id. */
  to?: string | null;
  /** Whether to show all characters. */
  full?: boolean;
}

/** An id or hash, with a link to its page and a button that copies it. */
export function Id({
  value,
  transaction,
  to = transaction ? `/transactions/${value}` : routeOf(value),
  full,
}: IdProps) {
  const [t, clipboard] = [useCommon(), useClipboard()];
  const text = reveal(full ? value : shorten(value));
  return (
    <span className="id" data-full={full || undefined}>
      <span className="mono" title={full ? undefined : reveal(value)}>
        {to ? <Link to={to}>{text}</Link> : text}
      </span>
      <ActionIcon
        variant="subtle"
        color="gray"
        size={24}
        aria-label={t(clipboard.copied ? "copied" : "copy", { id: shorten(value) })}
        onClick={() => clipboard.copy(value)}
      >
        {clipboard.copied ? <Check size={13} className="good" /> : <Copy size={13} />}
      </ActionIcon>
    </span>
  );
}

export const Height = ({ value }: { value: number }) => <Link to={`/blocks/${value}`}>{formatNumber(value)}</Link>;

/** Returns the name in a label: its metadata `name`, or else its external id. */
export const nameOf = (label: Pick<ledger.LabelView, "metadata" | "external_id"> | null | undefined) =>
  label?.metadata.name || label?.external_id || null;

/** Returns the name of a user or wallet, if it has one that the viewer may read. It is not proven. */
export function useName(id: string): string | null {
  const { chain, genesis } = useKanjo();
  // The node logs each refusal, and raises an alert after a few.
  const { scopes, users } = useIdentity().data ?? {};
  const mayRead = scopes?.includes("read-all") || users?.some((it) => it === id || walletId(chain, it) === id);
  const once = (enabled: boolean) => ({ immutable: true, enabled: enabled && !!mayRead });
  const { data: wallet } = useLedger(["wallet", id], (kanjo) => kanjo.wallet(id), once(id.startsWith("kjw1")));
  const [own, user] = [wallet?.label?.metadata.name, wallet?.owner ?? id];
  const owner = useLedger(["user", user], (kanjo) => kanjo.user(user), once(!own && user.startsWith("kju1")));
  const founder = () => genesis.users.find(({ access }) => userId(chain, access) === user)?.name;
  return (
    own ||
    nameOf(owner.data?.label) ||
    nameOf(wallet?.label) ||
    ((owner.isFetched || (scopes && !mayRead)) && founder()) ||
    null
  );
}

/** A user or wallet. Anyone can choose any name, so the id is always beside it. */
export function Account({ id, to = routeOf(id) }: { id: string; to?: string }) {
  const name = useName(id);
  if (!name || !to) return <Id value={id} to={to} />;
  return (
    <span className="account">
      <Link to={to}>
        <SafeText>{name}</SafeText>
      </Link>
      <span className="mono dimmed nowrap" title={id}>
        {shorten(id)}
      </span>
    </span>
  );
}
