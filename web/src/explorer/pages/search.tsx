/** One search for everything: an id opens its page, and other text is looked up in every index. */

import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Account, DataTable, Empty, Id, Loaded, Page, PagedTable, Panel, routeOf, SafeText } from "@/components";
import { ApiError, type Kanjo, ledger, userId } from "@kanjo/sdk";
import { Alert, Kbd, TextInput } from "@mantine/core";
import { useHotkeys } from "@mantine/hooks";
import { Search, SearchX } from "lucide-react";
import { useRef } from "react";
import { Link, Navigate, useNavigate, useSearchParams } from "react-router";
import { usePlaceColumns, usePostingColumns } from "../entries";
import { useT } from "../i18n";

const QUERY_LENGTH_MAX = 200;
const PAGE_SIZE = 20;
/** Blocks are indexed by height. A hash is looked for in so many of the latest. */
const BLOCKS_SEARCHED = 1000;

export function SearchBox() {
  const [t, navigate, input] = [useT(), useNavigate(), useRef<HTMLInputElement>(null)];
  useHotkeys(["/", "mod+K"].map((key) => [key, () => input.current?.select()]));
  return (
    <form
      role="search"
      onSubmit={(event) => {
        event.preventDefault();
        const q = input.current?.value.trim();
        if (q) void navigate(`/search?${new URLSearchParams({ q })}`);
      }}
    >
      <TextInput
        ref={input}
        type="search"
        variant="filled"
        aria-label={t("search.title")}
        placeholder={t("search.placeholder")}
        leftSection={<Search size={16} />}
        rightSection={
          <Kbd size="xs" className="wide-only" aria-hidden>
            /
          </Kbd>
        }
        maxLength={QUERY_LENGTH_MAX}
        autoCapitalize="off"
        spellCheck={false}
      />
    </form>
  );
}

interface Hit {
  kind: "address" | "block" | "token" | "transaction" | "user" | "wallet";
  id: string;
  /** For an external id, the user who assigned it. */
  namespace?: string;
}

type Note = "ambiguous" | "restricted" | "truncated";

const routeOfHit = ({ kind, id }: Hit) => (kind === "address" ? `/addresses/${id}` : `/${kind}s/${id}`);

/** Looks `text` up as everything that it can be. A trailing user id is the namespace of an external id. */
async function lookUp(kanjo: Kanjo, text: string, options: { signal: AbortSignal }) {
  const notes = new Set<Note>();
  async function get<T>(codec: { parse(json: unknown): T }, path: string, query = {}): Promise<T | null> {
    return kanjo.get(codec, path, query, options).catch((error: unknown) => {
      if (!(error instanceof ApiError) || ![400, 403, 404].includes(error.status)) throw error;
      if (error.status === 403) notes.add("restricted");
      if (error.field === "namespace" && path === "payments") notes.add("ambiguous");
      return null;
    });
  }
  const [, external_id = text, namespace] = /^(.+?)\s+(kju1\w+)$/.exec(text) ?? [];
  const label = { external_id, namespace };
  const height = /^#?\d[\d,]{0,18}$/.test(text) ? Number(text.replace(/\D/g, "")) : NaN;
  const hash = /^(?:0x)?([\da-f]{64})(-\d+)?$/i.exec(text)?.[1]?.toLowerCase();
  const [status, token, transaction, payment, users, wallets, references] = await Promise.all([
    height >= 0 ? kanjo.status(options) : null,
    /^[a-z][a-z\d]{0,11}$/i.test(text) ? get(ledger.TokenView, `tokens/${text.toUpperCase()}`) : null,
    hash ? get(ledger.TransactionView, `transactions/${hash}`) : null,
    get(ledger.PaymentPage, "payments", label),
    get(ledger.UserPage, "users", { ...label, limit: PAGE_SIZE }),
    get(ledger.WalletPage, "wallets", { ...label, limit: PAGE_SIZE }),
    get(ledger.JournalPage, "journal", { reference: text, limit: 1 }),
  ]);
  const { contracts } = kanjo.genesis.rules;
  const receipt =
    contracts && hash && !transaction ? await get(ledger.RecordView, `records/evm_receipts/${hash}`) : null;
  const latest =
    hash && !transaction && !receipt ? await get(ledger.BlockPage, "blocks", { limit: BLOCKS_SEARCHED }) : null;
  const block = latest?.blocks.find((it) => it.hash === hash);
  if (users?.next_cursor || wallets?.next_cursor) notes.add("truncated");
  const founder = kanjo.genesis.users.find(({ name }) => name === text);
  const hits: (Hit | false | "" | null | undefined)[] = [
    status && height <= status.height && { kind: "block", id: `${height}` },
    (block || hash === kanjo.chain) && { kind: "block", id: `${block?.height ?? 0}` },
    token && { kind: "token", id: token.symbol },
    transaction && { kind: "transaction", id: transaction.id },
    receipt && { kind: "transaction", id: receipt.transaction_id },
    contracts && /^0x[\da-f]{40}$/i.test(text) && { kind: "address", id: text.toLowerCase() },
    payment?.transaction_id && {
      kind: "transaction",
      id: payment.transaction_id,
      namespace: payment.payments[0]?.label?.namespace,
    },
    founder && { kind: "user", id: userId(kanjo.chain, founder.access) },
    ...(users?.users ?? []).map(({ id, label }) => ({ kind: "user" as const, id, namespace: label?.namespace })),
    ...(wallets?.wallets ?? []).map(({ id, label }) => ({ kind: "wallet" as const, id, namespace: label?.namespace })),
  ];
  return { hits: hits.filter((it) => !!it), hasReferences: !!references?.entries.length, notes: [...notes] };
}

function Hits({ hits }: { hits: Hit[] }) {
  const t = useT();
  const link = (hit: Hit) => {
    if (hit.kind === "user" || hit.kind === "wallet") return <Account id={hit.id} />;
    if (hit.kind === "transaction") return <Id value={hit.id} transaction />;
    return (
      <Link to={routeOfHit(hit)}>
        {hit.kind === "block" ? formatNumber(Number(hit.id)) : <SafeText>{hit.id}</SafeText>}
      </Link>
    );
  };
  return (
    <Panel title={t("search.matches")} flush>
      <DataTable
        label={t("search.matches")}
        columns={[
          { header: t("columns.kind"), cell: (it) => t(`columns.${it.kind}`) },
          { header: t("columns.id"), cell: link },
          { header: t("search.namespace"), cell: (it) => it.namespace && <Account id={it.namespace} /> },
        ]}
        rows={hits}
        rowKey={(_, index) => index}
      />
    </Panel>
  );
}

function References({ reference }: { reference: string }) {
  const [t, columns] = [useT(), [...usePlaceColumns(), ...usePostingColumns()]];
  return (
    <Panel title={t("search.references")} flush>
      <PagedTable
        label={t("search.references")}
        queryKey={["references", reference]}
        load={async (kanjo, cursor, options) => {
          const page = await kanjo.get(ledger.JournalPage, "journal", { reference, cursor, limit: PAGE_SIZE }, options);
          return { rows: page.entries, next: page.next_cursor };
        }}
        columns={columns}
        rowKey={(it) => `${it.transaction_id}-${it.posting}`}
      />
    </Panel>
  );
}

export function SearchPage() {
  const [t, [search]] = [useT(), useSearchParams()];
  const text = (search.get("q") ?? "").slice(0, QUERY_LENGTH_MAX).toWellFormed();
  const route = routeOf(text.toLowerCase());
  const query = useLedger(["search", text], (kanjo, options) => lookUp(kanjo, text, options), {
    enabled: !route && !!text,
  });
  if (route || !text) return <Navigate to={route ?? "/"} replace />;
  const [only, second] = query.data?.hits ?? [];
  // Anyone can assign any external id, so its page opens at once only if nothing else matches.
  const isUnique = only && !second && !query.data?.hasReferences && !query.data?.notes.includes("ambiguous");
  if (isUnique && !query.isFetching) return <Navigate to={routeOfHit(only)} replace />;
  return (
    <Page title={t("search.title")} description={<SafeText>{text}</SafeText>}>
      <Loaded query={query}>
        {({ hits, hasReferences, notes }) => (
          <>
            {notes.map((note) => (
              <Alert key={note} color="yellow" role="status">
                {t(`search.${note}`)}
              </Alert>
            ))}
            {hits.length > 0 && <Hits hits={hits} />}
            {hasReferences && <References reference={text} />}
            {hits.length === 0 && !hasReferences && (
              <Panel>
                <Empty icon={SearchX} title={t("search.none")}>
                  {t("search.hint")}
                </Empty>
              </Panel>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}
