/** The list of blocks, and one block. */

import { useKanjo, useStatus } from "@/app/connection";
import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import {
  Amount,
  type Column,
  Columns,
  DataTable,
  Facts,
  Height,
  Id,
  Page,
  PagedTable,
  Panel,
  SafeText,
  Time,
} from "@/components";
import { headerHash, ledger, subBlockHash, type Verified } from "@kanjo/sdk";
import { Button, Switch } from "@mantine/core";
import { ChevronLeft, ChevronRight } from "lucide-react";
import { useState } from "react";
import { Link, useParams } from "react-router";
import { useEventColumns } from "../entries";
import { Fields, Value } from "../fields";
import { ChainGraph } from "../graph/ChainGraph";
import { findChanges, type GraphRow, listBlocks } from "../graph/sub-chains";
import { useT } from "../i18n";
import { Proven, Reported } from "../proven";

export const LIVE_MS = 2000;
const PAGE_SIZE = 20;
const FEES_SHOWN = 3;

function Fees({ fees, max = Infinity }: { fees: ledger.TokenAmount[]; max?: number }) {
  if (fees.length === 0) return <span className="dimmed">—</span>;
  return (
    <span className="inline-list">
      {fees.slice(0, max).map(({ token, amount_minor: amount }) => (
        <Amount key={token} units={amount} token={token} />
      ))}
      {fees.length > max && "…"}
    </span>
  );
}

export function useBlockColumns(): Column<ledger.BlockSummary>[] {
  const t = useT();
  return [
    { header: t("columns.height"), cell: (it) => <Height value={it.height} /> },
    { header: t("columns.time"), cell: (it) => <Time ms={it.time_ms} /> },
    {
      header: t("columns.producer"),
      cell: (it) => (
        <span className="nowrap">
          <SafeText>{it.producer_name}</SafeText>
        </span>
      ),
    },
    { header: t("columns.hash"), cell: (it) => <Id value={it.hash} />, wide: true },
    { header: t("columns.transactions"), cell: (it) => formatNumber(it.transactions), align: "end" },
    { header: t("columns.fees"), cell: (it) => <Fees fees={it.fees} max={FEES_SHOWN} />, align: "end" },
  ];
}

export function BlocksPage() {
  const [t, columns] = [useT(), useBlockColumns()];
  const [isLive, setLive] = useState(true);
  const [onlyChanges, setOnlyChanges] = useState(false);
  // A search reads thousands of blocks, which is too much to repeat every few seconds.
  const follows = isLive && !onlyChanges;
  const toggles = (
    <>
      <Switch
        label={t("subChains.only")}
        checked={onlyChanges}
        onChange={(event) => setOnlyChanges(event.target.checked)}
      />
      <Switch
        label={t("blocks.follow")}
        checked={follows}
        disabled={onlyChanges}
        onChange={(event) => setLive(event.target.checked)}
      />
    </>
  );
  const graph: Column<GraphRow> = {
    header: t("subChains.title"),
    cell: (it) => <ChainGraph row={it} />,
    appliesTo: (it) => it.lanes > 1,
  };
  return (
    <Page title={t("blocks.title")} description={t("blocks.hint")} actions={toggles}>
      <Panel flush>
        <PagedTable
          label={t("blocks.title")}
          queryKey={["blocks", onlyChanges]}
          load={(kanjo, before, options) => {
            const list = onlyChanges ? findChanges : listBlocks;
            return list((query) => kanjo.get(ledger.BlockPage, "blocks", query, options), before, PAGE_SIZE);
          }}
          live={follows && LIVE_MS}
          columns={[...columns.slice(0, 1), graph, ...columns.slice(1)]}
          empty={onlyChanges ? t("subChains.none") : undefined}
          rowKey={(it) => it.hash}
        />
      </Panel>
    </Page>
  );
}

/** Hashes of the header or of sub-blocks at the height before `child`. */
function Parents({ hashes, child }: { hashes: string[]; child: ledger.Header }) {
  return (
    <span className="inline-list">
      {hashes.map((hash) => (
        <Id key={hash} value={hash} to={`/blocks/${child.height - 1}`} />
      ))}
    </span>
  );
}

function SubBlocks({ block }: { block: ledger.Header }) {
  const t = useT();
  const columns: Column<ledger.SubBlock>[] = [
    { header: t("subChains.partitions"), cell: (it) => `${it.first_partition}–${it.last_partition}` },
    { header: t("columns.transactions"), cell: (it) => formatNumber(it.transactions), align: "end" },
    { header: t("columns.hash"), cell: (it) => <Id value={subBlockHash(it)} /> },
    { header: t("terms.parents"), cell: (it) => <Parents hashes={it.parents} child={block} /> },
  ];
  return (
    <DataTable
      label={t("subChains.subBlocks")}
      columns={columns}
      rows={block.sub_blocks}
      rowKey={(it) => it.first_partition}
    />
  );
}

function Header({ proof: { fact, at, file } }: { proof: Verified<"block"> }) {
  const [t, { genesis }, { block }] = [useT(), useKanjo(), fact];
  // Members keep their numbers in all later epochs.
  const members = file.memberships.map((it) => it.membership.members[block.producer]?.certificate);
  const producer = [genesis.voters[block.producer], ...members].find(Boolean)?.name ?? `#${block.producer}`;
  const { transactions_root, receipts_root, state_root, history_root } = block;
  return (
    <Columns min={320}>
      <Facts
        items={[
          [t("columns.time"), <Time ms={block.time_ms} style="full" />],
          [t("columns.producer"), <SafeText>{producer}</SafeText>],
          [t("blocks.signers"), <SafeText>{at.signed_by.join(", ")}</SafeText>],
          [t("columns.transactions"), formatNumber(block.transactions)],
          [t("columns.fees"), <Fees fees={block.fees} />],
          block.supply.length > 0 && [t("blocks.supply"), <Value name="supply" value={block.supply} />],
          block.parents.length > 1 && [
            t("subChains.joined"),
            <Parents hashes={block.parents.slice(1)} child={block} />,
          ],
        ]}
      />
      <div>
        <Fields
          of={{
            hash: headerHash(block),
            parents: block.parents.slice(0, 1),
            transactions_root,
            receipts_root,
            state_root,
            history_root,
          }}
        />
      </div>
    </Columns>
  );
}

function Transactions({ height }: { height: number }) {
  const [t, columns] = [useT(), useEventColumns()];
  return (
    <Reported title={t("blocks.transactions")} flush>
      <PagedTable
        label={t("blocks.transactions")}
        queryKey={["block-transactions", height]}
        load={async (kanjo, after, options) => {
          after ??= `${height - 1}@${(await kanjo.status(options)).timeline}`;
          // One event more shows whether the block continues.
          const query = { after, limit: PAGE_SIZE + 1, summary: "true" };
          const page = await kanjo.get(ledger.EventPage, "events", query, options);
          const own = page.events.filter((it) => it.height === height);
          const shown = own.slice(0, PAGE_SIZE);
          const isCut =
            page.has_more && own.length === page.events.length && /^\d+-/.exec(page.next_after)?.[0] === `${height}-`;
          return {
            rows: shown,
            next: own.length > PAGE_SIZE ? shown.at(-1)!.id : isCut ? page.next_after : null,
          };
        }}
        columns={columns}
        rowKey={(it) => it.id}
        empty={t("blocks.noneReadable")}
      />
    </Reported>
  );
}

export function BlockPage() {
  const [t, status, { height: text = "" }] = [useT(), useStatus(), useParams()];
  const height = /^\d+$/.test(text) ? Number(text) : NaN;
  const proof = useLedger(["block", height], (kanjo, options) => kanjo.proveBlock(height, options));
  const neighbours = (
    <>
      {height > 0 && (
        <Button
          component={Link}
          to={`/blocks/${height - 1}`}
          variant="default"
          size="xs"
          leftSection={<ChevronLeft size={14} />}
        >
          {t("blocks.earlier")}
        </Button>
      )}
      {status && height < status.height && (
        <Button
          component={Link}
          to={`/blocks/${height + 1}`}
          variant="default"
          size="xs"
          rightSection={<ChevronRight size={14} />}
        >
          {t("blocks.later")}
        </Button>
      )}
    </>
  );
  return (
    <Page
      title={t("blocks.one", { height: height >= 0 ? formatNumber(height) : "" })}
      description={height === 0 && t("blocks.genesis")}
      actions={neighbours}
    >
      <Proven title={t("blocks.header")} query={proof}>
        {(it) => <Header proof={it} />}
      </Proven>
      {!!proof.data?.fact.block.sub_blocks.length && (
        <Proven title={t("subChains.subBlocks")} description={t("subChains.hint")} query={proof} flush>
          {(it) => <SubBlocks block={it.fact.block} />}
        </Proven>
      )}
      {!!proof.data?.fact.block.transactions && <Transactions height={height} />}
    </Page>
  );
}
