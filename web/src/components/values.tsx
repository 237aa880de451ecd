/** Amounts, times, ids and untrusted text. */

import { type ledger, userId, walletId } from "@kanjo/sdk";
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
