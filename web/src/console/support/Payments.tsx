/** The payments or holds of one wallet. The route remembers the filters. */

import { reveal, shorten } from "@/app/format";
import { useCommon } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { PagedTable, Panel, PAYMENT_STATUSES } from "@/components";
import { type Kanjo, ledger } from "@kanjo/sdk";
import { Button, Group, NativeSelect, TextInput, type TextInputProps } from "@mantine/core";
import { useEffect, useRef, useState } from "react";
import { useSearchParams } from "react-router";
import { useT } from "../messages";
import { type Options, submitting, textOf } from "../shared";
import { useItemColumns } from "./parts";
import { isAmbiguous, type Item, parseLabel } from "./search";

const PAGE_SIZE = 20;
const FIELDS = ["wallet", "list", "status", "token", "min", "max", "since", "until", "order"] as const;

type Filter = Record<(typeof FIELDS)[number], string>;

/** The statuses that nothing in a list can have. */
const IMPOSSIBLE = { payments: ["held", "released", "expired"], holds: ["paid", "failed"] };

/** Returns the first millisecond of a day in the viewer's zone, `days` later. */
function startOf(date: string, days = 0): number | undefined {
  const time = new Date(`${date}T00:00`);
  return date ? time.setDate(time.getDate() + days) : undefined;
}

async function load(kanjo: Kanjo, filter: Filter, cursor: string | undefined, options: Options) {
  const token = filter.token ? await kanjo.token(Number(filter.token), options) : undefined;
  // The node refuses an amount without a token.
  const units = (amount: string) => (amount ? `${token?.amount(amount).units ?? amount}` : undefined);
  const query = {
    wallet: filter.wallet,
    status: filter.status || undefined,
    token: token?.id,
    min_amount_minor: units(filter.min),
    max_amount_minor: units(filter.max),
    from_ms: startOf(filter.since),
    to_ms: startOf(filter.until, 1),
    ...(filter.order && parseLabel(filter.order)),
    cursor,
    limit: PAGE_SIZE,
  };
  if (filter.list === "holds") {
    const page = await kanjo.get(ledger.HoldPage, "holds", query, options);
    return { rows: page.holds, next: page.next_cursor };
  }
  const page = await kanjo.get(ledger.PaymentPage, "payments", query, options);
  return { rows: page.payments, next: page.next_cursor };
}

function Filters({ filter, wallets }: { filter: Filter; wallets: ledger.WalletId[] }) {
  const [t, common, [, setParameters]] = [useT(), useCommon(), useSearchParams()];
  const [choices, setChoices] = useState(filter);
  const [applied, route] = [useRef(JSON.stringify(filter)), JSON.stringify(filter)];
  // The form follows a link or the back button, but not its own submission, after which one may be typing.
  useEffect(() => {
    if (applied.current !== route) setChoices(JSON.parse((applied.current = route)));
  }, [route]);
  const { wallet, list, token } = choices;
  const { data } = useLedger(["wallet", wallet], (kanjo, options) => kanjo.wallet(wallet, options));
  const statuses = PAYMENT_STATUSES.filter((it) => !IMPOSSIBLE[list === "holds" ? list : "payments"].includes(it));
  const any = { value: "", label: t("support.any") };
  const select = (name: keyof Filter, label: string, options: (typeof any)[], reset = {}) => (
    <NativeSelect
      {...{ name, label }}
      data={options}
      value={choices[name]}
      onChange={(event) => setChoices({ ...choices, ...reset, [name]: event.target.value })}
    />
  );
  const input = (name: keyof Filter, label: string, props: TextInputProps) => (
    <TextInput
      {...{ name, label }}
      value={choices[name]}
      onChange={(event) => setChoices({ ...choices, [name]: event.target.value })}
      autoComplete="off"
      {...props}
    />
  );
  const amount: TextInputProps = {
    inputMode: "decimal",
    pattern: "\\d+(\\.\\d+)?",
    disabled: !token,
    placeholder: token ? "" : t("support.chooseToken"),
  };
  function apply(form: FormData) {
    const fields = FIELDS.map((name) => [name, textOf(form, name)]);
    applied.current = JSON.stringify(Object.fromEntries(fields));
    setParameters(Object.fromEntries(fields.filter(([, text]) => text)));
  }
  return (
    <form className="filters" aria-label={t("support.filters")} onSubmit={submitting(apply)}>
      {select(
        "wallet",
        t("review.wallet"),
        wallets.map((value) => ({ value, label: shorten(value) })),
        { token: "" },
      )}
      {select(
        "list",
        t("support.show"),
        (["payments", "holds"] as const).map((value) => ({ value, label: t(`support.${value}`) })),
        { status: "" },
      )}
      {select("status", t("status"), [
        any,
        ...statuses.map((value) => ({ value, label: common(`payment.statuses.${value}`) })),
      ])}
      {input("order", t("support.order"), { spellCheck: false })}
      {select("token", t("token"), [
        any,
        ...(data?.balances ?? []).map((it) => ({ value: `${it.token}`, label: reveal(it.symbol) })),
      ])}
      {input("min", t("support.min"), amount)}
      {input("max", t("support.max"), amount)}
      {input("since", t("support.since"), { type: "date", min: "1970-01-02" })}
      {input("until", t("support.until"), { type: "date", min: "1970-01-02" })}
      <Group align="end" grow>
        <Button type="submit">{t("support.apply")}</Button>
      </Group>
    </form>
  );
}

export function Payments({ wallets }: { wallets: ledger.WalletId[] }) {
  const [t, columns, [parameters]] = [useT(), useItemColumns(), useSearchParams()];
  const given = Object.fromEntries(FIELDS.map((name) => [name, parameters.get(name) ?? ""])) as Filter;
  // A link must not pass a stranger's payments off as this customer's.
  const wallet = wallets.includes(given.wallet) ? given.wallet : wallets[0]!;
  const filter = { ...given, wallet, list: given.list === "holds" ? "holds" : "payments" } as const;
  const explain = (error: unknown): never => {
    throw isAmbiguous(error) ? new Error(t("support.ambiguous")) : error;
  };
  return (
    <Panel title={t("support.items")} description={t("support.failedHint")} flush>
      <Filters {...{ filter, wallets }} />
      <PagedTable<Item>
        label={t("support.items")}
        queryKey={["support-payments", filter]}
        load={(kanjo, cursor, options) => load(kanjo, filter, cursor, options).catch(explain)}
        columns={columns}
        rowKey={(it) => it.id}
        empty={t("support.noItems")}
      />
    </Panel>
  );
}
