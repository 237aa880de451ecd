/** The lists of users and wallets, and one user. */

import { useStatus } from "@/app/connection";
import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import {
  Account,
  Amount,
  BalanceAmount,
  type Column,
  Columns,
  Facts,
  Id,
  Loaded,
  nameOf,
  Page,
  PagedTable,
  Panel,
  SafeText,
  useName,
} from "@/components";
import { idKey, type Kanjo, ledger } from "@kanjo/sdk";
import { Badge, TextInput } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { Filter } from "lucide-react";
import { type ReactNode, useState } from "react";
import { useParams } from "react-router";
import { Fields, Items } from "../fields";
import { LinkGraph } from "../graph/LinkGraph";
import { useT, useTerm } from "../i18n";
import { Absence, ensureSame, Proven, Reported, type Row, rowOf } from "../proven";
import { RelatedRows } from "../related";

const PAGE_SIZE = 15;
const BALANCES_SHOWN = 3;

type Filters = { owner?: string; category?: string; external_id?: string; namespace?: string };

function Balances({ wallet }: { wallet: string }) {
  const { data } = useLedger(["wallet", wallet], (kanjo, options) => kanjo.wallet(wallet, options));
  const term = useTerm();
  const held = data?.balances.filter((it) => it.booked_minor || it.reserved_minor || it.frozen) ?? [];
  return (
    <span className="inline-list">
      {held.slice(0, BALANCES_SHOWN).map((it) => (
        <span key={it.token}>
          <BalanceAmount units={it.booked_minor} wallet={wallet} token={it.token} />
          {it.reserved_minor > 0n && (
            <small className="dimmed sub-line">
              {term("reserved")} <Amount units={it.reserved_minor} token={it.token} />
            </small>
          )}
          {it.frozen && <small className="bad sub-line">{term("frozen")}</small>}
        </span>
      ))}
      {(held.length === 0 || held.length > BALANCES_SHOWN) && (
        <span className="dimmed">{data && !held[0] ? "—" : "…"}</span>
      )}
    </span>
  );
}

const Category = ({ label }: { label: ledger.LabelView | null }) =>
  label?.category && (
    <Badge color="gray">
      <SafeText>{label.category}</SafeText>
    </Badge>
  );

export function WalletTable({ filters, empty }: { filters: Filters; empty?: ReactNode }) {
  const t = useT();
  const id = (it: ledger.WalletSummary) => (
    <>
      {nameOf(it.label) ? <Account id={it.id} /> : <Id value={it.id} />}{" "}
      {it.closed && <Badge color="gray">{t("wallets.closed")}</Badge>}
    </>
  );
  const owner: Column<ledger.WalletSummary> = { header: t("columns.owner"), cell: (it) => <Account id={it.owner} /> };
  return (
    <PagedTable
      label={t("wallets.title")}
      queryKey={["wallets", filters]}
      load={async (kanjo, cursor, options) => {
        const page = await kanjo.get(ledger.WalletPage, "wallets", { ...filters, cursor, limit: PAGE_SIZE }, options);
        return { rows: page.wallets, next: page.next_cursor };
      }}
      columns={[
        { header: t("columns.wallet"), cell: id },
        ...(filters.owner ? [] : [{ ...owner, wide: true }]),
        { header: t("columns.category"), cell: (it) => <Category label={it.label} />, wide: true },
        { header: t("columns.balances"), cell: (it) => <Balances wallet={it.id} />, align: "end" },
      ]}
      rowKey={(it) => it.id}
      empty={empty ?? t("wallets.none")}
    />
  );
}

export function UserTable({ filters }: { filters: Filters }) {
  const t = useT();
  return (
    <PagedTable
      label={t("users.title")}
      queryKey={["users", filters]}
      load={async (kanjo, cursor, options) => {
        const page = await kanjo.get(ledger.UserPage, "users", { ...filters, cursor, limit: PAGE_SIZE }, options);
        return { rows: page.users, next: page.next_cursor };
      }}
      columns={[
        { header: t("columns.user"), cell: (it) => <Account id={it.id} /> },
        { header: t("columns.externalId"), cell: (it) => <SafeText>{it.label?.external_id}</SafeText>, wide: true },
        { header: t("columns.category"), cell: (it) => <Category label={it.label} /> },
        { header: t("columns.sponsor"), cell: (it) => <Account id={it.sponsor} />, wide: true },
      ]}
      rowKey={(it) => it.id}
      empty={t("users.none")}
    />
  );
}

function Listing({
  kind,
  table: Table,
}: {
  kind: "users" | "wallets";
  table: (props: { filters: Filters }) => ReactNode;
}) {
  const [t, total] = [useT(), useStatus()?.rows[kind]];
  const [text, setText] = useState("");
  const [category] = useDebouncedValue(text.trim(), 300);
  const filter = (
    <TextInput
      size="xs"
      leftSection={<Filter size={14} />}
      aria-label={t("users.filter")}
      placeholder={t("users.filter")}
      maxLength={64}
      value={text}
      onChange={(event) => setText(event.target.value)}
    />
  );
  return (
    <Page
      title={t(`${kind}.title`)}
      description={total !== undefined && t("users.total", { number: formatNumber(total) })}
      actions={filter}
    >
      <Panel flush>
        <Table filters={{ category: category || undefined }} />
      </Panel>
    </Page>
  );
}

export const WalletsPage = () => <Listing kind="wallets" table={WalletTable} />;
export const UsersPage = () => <Listing kind="users" table={UserTable} />;

export function LabelFields({ label }: { label: ledger.LabelView | null }) {
  const t = useT();
  if (!label) return <div className="dimmed">{t("users.noLabel")}</div>;
  const { external_id, category, metadata, namespace } = label;
  return <Fields of={{ external_id, category, metadata, namespace }} />;
}

function Keys({ user: { access, sponsor, version } }: { user: Row<"user"> }) {
  const [t, term] = [useT(), useTerm()];
  const { keys, threshold } = "shared" in access ? access.shared : { keys: [access.single], threshold: 1 };
  const key = (text: string) => (
    <span className="inline-list">
      <Badge color="gray">{text.split(":")[0]}</Badge>
      <Id value={text.split(":")[1]!} />
    </span>
  );
  return (
    <Facts
      items={[
        [term("keys"), <Items items={keys}>{key}</Items>],
        [t("users.needed"), t("threshold", { threshold, total: keys.length })],
        [t("columns.sponsor"), <Account id={sponsor} />],
        [term("version"), version],
      ]}
    />
  );
}

async function proveUser(kanjo: Kanjo, id: string, options: { signal: AbortSignal }) {
  const proof = await kanjo.proveRow("users", idKey(ledger.UserId.parse(id)), options);
  const user = rowOf("user", proof);
  const reported = user && (await kanjo.user(id, options)).current.record;
  if (reported?.table === "user" && reported.version === user?.version) ensureSame("the user", reported, user);
  return proof;
}

export function UserPage() {
  const [t, { id = "" }] = [useT(), useParams()];
  const proof = useLedger(["user-proof", id], (kanjo, options) => proveUser(kanjo, id, options));
  const user = proof.isError ? null : rowOf("user", proof.data);
  const view = useLedger(["user", id], (kanjo, options) => kanjo.user(id, options), { enabled: !!user });
  const name = useName(id);
  const suspension = view.data?.suspension && (
    <Badge color="red" size="lg">
      {t("users.suspended")}
    </Badge>
  );
  return (
    <Page
      title={t("columns.user")}
      heading={name && <SafeText>{name}</SafeText>}
      description={<Id value={id} to={null} full />}
      actions={suspension}
    >
      <Columns min={340}>
        <Proven title={t("columns.user")} query={proof}>
          {(it) => (rowOf("user", it) ? <Keys user={rowOf("user", it)!} /> : <Absence />)}
        </Proven>
        {user && (
          <Reported title={t("users.label")}>
            <Loaded query={view}>{(it) => <LabelFields label={it.label} />}</Loaded>
          </Reported>
        )}
      </Columns>
      {user && (
        <>
          <Reported title={t("wallets.title")} flush>
            <WalletTable filters={{ owner: user.id }} />
          </Reported>
          <RelatedRows of={user.id} tables={["actions", "authorities", "bundles", "freezes"]} />
          <LinkGraph root={user} />
        </>
      )}
    </Page>
  );
}
