/**
 * Shows any operation or record by the names of its fields, so that a new kind needs no new page.
 *
 * Text that users write is never taken for an id or a term, whatever it looks like.
 */

import { formatDuration, formatNumber, type Unit } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useToken } from "@/app/queries";
import { Account, Amount, Facts, Height, Id, routeOf, SafeText, Time } from "@/components";
import { ledger } from "@kanjo/sdk";
import { Badge, Button, Stack } from "@mantine/core";
import { Check, X } from "lucide-react";
import { createContext, type ReactNode, use, useState } from "react";
import { Link } from "react-router";
import { useT, useTerm } from "./i18n";

/** If it is set, nothing is read from the node: only these tokens are known. */
export const OfflineTokens = createContext<ReadonlyMap<number, Unit> | null>(null);

/** Within an operation or record of contracts or bridges: the chain that its addresses are on. */
const EvmChain = createContext<"own" | "foreign" | null>(null);

const names = (text: string) => new Set(text.split(/\s+/));

const EVM_BYTES = names(`batch code data input output raw signatures`);
const DURATIONS = names(`after_ms delay_ms gathering_ms milliseconds notice_ms proving_ms round_ms
  trusting_period_ms window_ms`);
const FREE_TEXT =
  names(`category code comment default_category denom external_id idempotency_key metadata name note reason reference schema
  symbol text values`);
const TERMS = names(
  `clawback day_count direction kind mode normal_side on_insufficient_funds portion resource role rounding side status
  table target type`,
);
const TRANSACTIONS = names(`original transaction_id`);
const TOKENS = names(`guests other payee_token settlement_token token tokens`);
const ITEMS_SHOWN = 20;
const DIGITS_SHOWN = 200;
/** The longest timeout of a transfer. In a record, the field of the same name is a time. */
const TIMEOUT_MAX_S = 604_800;

interface ValueProps {
  name: string;
  value: unknown;
  /** The token of the amounts: that of the nearest enclosing object that names one. */
  token?: number;
}

function Units({ units, token }: { units: bigint; token?: number }) {
  const [t, known] = [useT(), use(OfflineTokens)];
  const unit = token && known ? known.get(token) : token;
  return unit ? <Amount units={units} token={unit} /> : t("fields.units", { units: formatNumber(units) });
}

export function TokenLink({ id }: { id: number }) {
  return <Link to={`/tokens/${id}`}>{useToken(id).data?.symbol ?? `#${id}`}</Link>;
}

/** An address on this ledger. */
export const AddressLink = ({ value }: { value: string }) => <Id value={value} to={`/addresses/${value}`} />;

/** Code or ABI-encoded data, which is folded if it is long. */
export function Bytes({ digits }: { digits: string }) {
  const [t, text] = [useT(), <span className="mono safe-text">0x{digits}</span>];
  if (digits.length <= DIGITS_SHOWN) return text;
  return (
    <details>
      <summary>{t("fields.bytes", { number: formatNumber(digits.length / 2) })}</summary>
      {text}
    </details>
  );
}

function NumberValue({ name, value }: { name: string; value: number }) {
  const [language, known] = [useLanguage(), use(OfflineTokens)];
  if (TOKENS.has(name)) return known ? (known.get(value)?.symbol ?? `#${value}`) : <TokenLink id={value} />;
  if (DURATIONS.has(name)) return formatDuration(value, language);
  if (name === "chain_id") return value;
  if (name === "at_ms" && value === 0) return "—";
  if (name === "timeout_s" && value <= TIMEOUT_MAX_S) return formatDuration(1000 * value, language);
  if (name === "timeout_s" || name === "time_s") return <Time ms={1000 * value} style="full" />;
  if (name.endsWith("_ms")) return <Time ms={value} style="full" />;
  return name === "height" || name === "backdated_height" ? <Height value={value} /> : formatNumber(value);
}

function TextValue({ name, value }: { name: string; value: string }) {
  const [term, isOffline, chain] = [useTerm(), use(OfflineTokens) !== null, use(EvmChain)];
  if (chain && EVM_BYTES.has(name)) return <Bytes digits={value} />;
  if (FREE_TEXT.has(name)) return <SafeText>{value}</SafeText>;
  if (chain && value.startsWith("0x"))
    return chain === "own" && !isOffline ? <AddressLink value={value} /> : <Id value={value} full />;
  if (routeOf(value)) return isOffline ? <Id value={value} full /> : <Account id={value} />;
  if (name === "payment") return <Id value={value} to={`/transactions/${value.slice(0, 64)}`} />;
  if (/^(\w+:)?[\da-f]{32,}$/.test(value)) return <Id value={value} transaction={TRANSACTIONS.has(name)} />;
  if (name === "result") return <Outcome result={value} />;
  return TERMS.has(name) && /^[a-z_\d]+$/.test(value) ? term(value) : <SafeText>{value}</SafeText>;
}

/** Shows the first items, and more on request. */
export function Items<Item>({
  items,
  children,
}: {
  items: readonly Item[];
  children: (item: Item, index: number) => ReactNode;
}) {
  const [t, [shown, setShown]] = [useT(), useState(ITEMS_SHOWN)];
  return (
    <Stack gap="sm" className="items">
      {items.slice(0, shown).map((item, index) => (
        <div key={index}>{children(item, index)}</div>
      ))}
      {items.length > shown && (
        <Button variant="subtle" size="xs" onClick={() => setShown(shown + 5 * ITEMS_SHOWN)}>
          {t("fields.more", { number: formatNumber(items.length - shown) })}
        </Button>
      )}
    </Stack>
  );
}

export function Value({ name, value, token }: ValueProps): ReactNode {
  const t = useT();
  const isAmount = name.endsWith("_minor");
  if (typeof value === "bigint") return isAmount ? <Units units={value} token={token} /> : `${value}`;
  if (typeof value === "number") return <NumberValue name={name} value={value} />;
  if (typeof value === "string") return <TextValue name={name} value={value} />;
  if (typeof value === "boolean") return t(value ? "yes" : "no");
  if (!value || typeof value !== "object") return null;
  if (Array.isArray(value)) return <Items items={value}>{(item) => <Value {...{ name, token }} value={item} />}</Items>;
  if (name === "portion" && "amount_minor" in value)
    return <Value name="amount_minor" value={value.amount_minor} token={token} />;
  if (name === "portion" && "share" in value) return Object.values(value.share as object).join("/");
  if (name !== "metadata") return <Fields of={value} token={token} />;
  const pairs = Object.entries(value).map(
    ([key, text]) => [<SafeText>{key}</SafeText>, <SafeText>{text}</SafeText>] as const,
  );
  return <Facts items={pairs} />;
}

const isBlank = (value: unknown) =>
  value === null ||
  value === "" ||
  value === undefined ||
  (typeof value === "object" && Object.keys(value).length === 0);

/** The fields of an object that have a value, except those in `omit`. */
export function Fields({ of, omit = [], token }: { of: object; omit?: string[]; token?: number }) {
  const term = useTerm();
  const { table, type: kind = table, id, token: named } = of as Record<string, unknown>;
  const own = [table === "token" && id, named, token].find((it) => typeof it === "number");
  const fields = Object.entries(of).filter(([name, value]) => !omit.includes(name) && !isBlank(value));
  const chain = /^(contract|evm_)/.test(`${kind}`) ? "own" : /^bridge/.test(`${kind}`) ? "foreign" : use(EvmChain);
  // An order names the payee's token by its number in the financial zone, which may not be this ledger.
  const show = (name: string, value: unknown) =>
    name === "payee_token" && "payer" in of ? `#${value}` : <Value name={name} value={value} token={own} />;
  return (
    <EvmChain value={chain}>
      <Facts items={fields.map(([name, value]) => [term(name), show(name, value)])} />
    </EvmChain>
  );
}

/** Returns what is on hold. The `amount` of a hold includes what was captured. */
export const remainingOf = ({ status, amount_minor: amount, captured_minor: captured }: ledger.PendingRecord) =>
  status === "open" ? amount - captured : 0n;

/** The result of a transfer over a bridge. */
export function TransferStatus({ result, unclaimed }: Pick<ledger.BridgeTransferRecord, "result" | "unclaimed">) {
  const term = useTerm();
  if (unclaimed) return <Badge color="yellow">{term("unclaimed")}</Badge>;
  return result ? <Outcome result={result} /> : <Badge color="gray">{term("in_flight")}</Badge>;
}

/** The result of a transaction. */
export function Outcome({ result }: { result: ledger.ResultCode }) {
  const [t, term] = [useT(), useTerm()];
  const isKnown = Object.hasOwn(ledger.ResultCodeMessages, result);
  return result === "ok" ? (
    <Badge color="green" leftSection={<Check size={12} />}>
      {t("transaction.succeeded")}
    </Badge>
  ) : (
    <Badge color="red" leftSection={<X size={12} />}>
      {isKnown ? t("transaction.failedWith", { reason: term(result) }) : t("transaction.failed")}
    </Badge>
  );
}

/** One side of a posting: a wallet, a netting, or an account such as `issuance`. */
export function Party({ id }: { id: string | null }) {
  const term = useTerm();
  if (!id) return <span className="dimmed">—</span>;
  return routeOf(id) ? <Account id={id} /> : <span className="dimmed">{/^[a-z]+$/.test(id) && term(id)}</span>;
}
