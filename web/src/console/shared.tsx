/** What several pages of the console use. */

import { reveal } from "@/app/format";
import { useCommon } from "@/app/i18n";
import { useIdentity, useLedger } from "@/app/queries";
import { Loaded, useErrorText } from "@/components";
import { type Codec, KanjoError, type Kanjo, ledger } from "@kanjo/sdk";
import { Alert, Modal, type ModalProps, NativeSelect } from "@mantine/core";
import { TriangleAlert } from "lucide-react";
import { type FormEvent, useRef, useState } from "react";
import { useSearchParams } from "react-router";
import { useHasScope } from "./access";
import { useT } from "./messages";

export type Options = { signal?: AbortSignal };
export type Row<Table> = Extract<ledger.Record, { table: Table }>;

/** Returns the parser of a response that is an array. */
export const listOf = <T,>(codec: Codec<T>) => ({
  parse: (json: unknown) => (json as unknown[]).map((it) => codec.parse(it)),
});

/** Reads a page of records of one kind, for a `PagedTable`. */
export async function loadRecords<Table extends ledger.Record["table"]>(
  kanjo: Kanjo,
  table: Table,
  path: string,
  query: Record<string, string | number | undefined>,
  options: Options,
) {
  const page = await kanjo.get(ledger.RecordPage, path, query, options);
  const rows = page.records.flatMap(({ record, time_ms }) =>
    record.table === table ? [{ ...(record as Row<Table>), time_ms }] : [],
  );
  return { rows, next: page.next_cursor };
}

/** The number of tokens among which a page looks for one that has something to show. */
const TOKENS_TRIED_MAX = 12;

type Users = readonly ledger.UserId[];

const hasOfficer = ({ authorities }: ledger.TokenView, users: Users) =>
  authorities.some(({ role, holders }) => role !== "governor" && holders.some((it) => users.includes(it)));

/** Lists the tokens, or those of some officers, and finds the one that has most recently had a row of a kind. */
async function loadTokens(kanjo: Kanjo, kind: "action" | "netting", officers: Users | undefined, options: Options) {
  const all = await kanjo.get(listOf(ledger.TokenView), "tokens", {}, options);
  const tokens = officers ? all.filter((it) => hasOfficer(it, officers)) : all;
  // The first token pays for the ledger itself, and is rarely what an operator looks for.
  let latest = { token: (tokens[1] ?? tokens[0])?.id, time_ms: 0 };
  for (const { id } of tokens.slice(0, TOKENS_TRIED_MAX)) {
    const [row] = (await loadRecords(kanjo, kind, `records/${kind}s`, { of: id, limit: 1 }, options)).rows;
    if (row && row.time_ms > latest.time_ms) latest = { token: id, time_ms: row.time_ms };
  }
  return { tokens, latest: latest.token };
}

/**
 * Returns the chosen token, which the route remembers, the control that chooses it, what to show
 * while there is none, and whether there is no choice. Without the scope `read-all`, a page
 * `forOfficers` offers the tokens in which the viewer holds a role.
 */
export function useTokenChoice(kind: "action" | "netting", { hasLabel = false, forOfficers = false } = {}) {
  const [t, [search, setSearch], readsAll] = [useT(), useSearchParams(), useHasScope("read-all")];
  const [readsOwn, users] = [useHasScope("read-own"), useIdentity().data?.users];
  const query = useLedger(
    ["token-choice", kind],
    (kanjo, options) => loadTokens(kanjo, kind, readsAll ? undefined : users, options),
    { enabled: readsAll || (forOfficers && readsOwn) },
  );
  // The default must not change under the viewer's hands.
  const initial = useRef<number>(undefined);
  // The route changes only after a delay, in which a form could be sent with the previous token.
  const [chosen, setChosen] = useState<string>();
  const token = Number(chosen ?? search.get("token")) || (initial.current ??= query.data?.latest);
  const choose = (token: string) => {
    setChosen(token);
    setSearch({ ...Object.fromEntries(search), token }, { replace: true });
  };
  const control = (
    <NativeSelect
      {...(hasLabel ? { label: t("token") } : { "aria-label": t("token") })}
      value={token ?? ""}
      data={query.data?.tokens.map(({ id, symbol }) => ({ value: `${id}`, label: reveal(symbol) }))}
      onChange={(event) => choose(event.target.value)}
    />
  );
  return [token, control, <Loaded query={query}>{() => null}</Loaded>, query.data?.tokens.length === 0] as const;
}

export function Dialog(props: ModalProps) {
  return <Modal closeButtonProps={{ "aria-label": useCommon()("close") }} {...props} />;
}

/** Explains why something that the viewer asked for has failed. */
export function Failure({ error }: { error: unknown }) {
  const [t, errorText] = [useT(), useErrorText()];
  if (!error) return null;
  const text = errorText(error);
  return (
    <Alert color="red" icon={<TriangleAlert size={18} />}>
      {error instanceof KanjoError && /^\w+$/.test(error.code) ? t.or(`errors.${error.code}`, text) : text}
    </Alert>
  );
}

/** Returns a form's `onSubmit`, which passes the fields instead of sending them. */
export const submitting = (handle: (form: FormData) => void) => (event: FormEvent<HTMLFormElement>) => {
  event.preventDefault();
  handle(new FormData(event.currentTarget));
};

export const textOf = (form: FormData, name: string) => `${form.get(name) ?? ""}`.trim();

/** Splits a field that holds several ids. */
export const wordsOf = (form: FormData, name: string) =>
  textOf(form, name)
    .split(/[\s,]+/)
    .filter(Boolean);

export const DAY_MS = 86_400_000;

export const REFERENCE_BYTES_MAX = 64;

/** Returns the field `reference`, if the ledger accepts its length. */
export function referenceOf(form: FormData): string {
  const reference = textOf(form, "reference");
  if (new TextEncoder().encode(reference).length <= REFERENCE_BYTES_MAX) return reference;
  throw new KanjoError("long_reference", "The reference is too long.");
}

/** Gives a review the keyboard's focus, because the form that had it is gone. */
export const focus = (element: HTMLElement | null) => element?.focus();
