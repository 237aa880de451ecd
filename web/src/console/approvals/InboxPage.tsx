/** The maker-checker inbox. Its lists are the node's word; an action's own page proves it. */

import { useLedger } from "@/app/queries";
import { Account, Amount, type Column, Empty, Id, PagedTable, Panel, SafeText, Time, TokenSymbol } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Button } from "@mantine/core";
import { CircleCheck, Plus } from "lucide-react";
import { Link } from "react-router";
import { ScopedPage } from "../access";
import { useT } from "../messages";
import { loadRecords, type Row, useTokenChoice } from "../shared";
import { OfficerButton } from "./Officer";
import { progressOf, proveApprovals, proveDeciders, transactionOf } from "./proofs";
import { StateBadge } from "./status";

type Action = Row<"action"> & { time_ms: number };

function Subject({ action }: { action: ledger.AdminAction }) {
  const t = useT();
  if ("amount_minor" in action) return <Amount units={action.amount_minor} token={action.token} />;
  if (action.type === "close_period") return <span className="nowrap">{action.through}</span>;
  if (action.type === "cancel_claim") return <Id value={action.claim} />;
  if (action.type === "reverse" || action.type === "reinstate") {
    const [first] = action.payments;
    if (first?.amount_minor != null) return <Amount units={first.amount_minor} token={action.token} />;
    const ids = [...new Set(action.payments.map(({ payment }) => transactionOf(payment)))];
    return ids.length === 1 ? <Id value={ids[0]!} transaction /> : t("inbox.transactions", { count: ids.length });
  }
  const subject = "target" in action ? action.target : action;
  if (subject === "token") return t("review.wholeToken");
  return "wallet" in subject ? <Account id={subject.wallet} /> : "user" in subject && <Account id={subject.user} />;
}

function Approvals({ record }: { record: Action }) {
  const t = useT();
  const { data } = useLedger(["deciders", record.id], (kanjo, options) => proveDeciders(kanjo, record.action, options));
  const { data: approvals } = useLedger(["approvals", record.id, record.links.version], (kanjo, options) =>
    proveApprovals(kanjo, record, options),
  );
  if (!data || !approvals || record.status !== "proposed") return <StateBadge record={record} />;
  return <span className="nowrap">{t("inbox.progress", progressOf(data, approvals))}</span>;
}

function useColumns(): Column<Action>[] {
  const t = useT();
  const title = ({ id, action }: Action) => (
    <Link to={`/console/approvals/${id}`}>
      <strong>{t(`actions.${action.type}`)}</strong> {"token" in action && <TokenSymbol token={action.token} />}
    </Link>
  );
  const reason = ({ reason }: Action) => (
    <>
      <div className="mono">{reason.code}</div>
      <small className="dimmed">
        <SafeText>{reason.reference}</SafeText>
      </small>
    </>
  );
  return [
    { header: t("review.action"), cell: title },
    { header: t("review.target"), cell: ({ action }) => <Subject action={action} /> },
    { header: t("review.reason"), wide: true, cell: reason },
    { header: t("inbox.maker"), wide: true, cell: ({ maker }) => <Account id={maker} /> },
  ];
}

function History() {
  const [t, columns, [token, choice, pending]] = [useT(), useColumns(), useTokenChoice("action")];
  const table = token && (
    <PagedTable<Action>
      label={t("inbox.history")}
      queryKey={["actions", token]}
      load={(kanjo, cursor, options) =>
        loadRecords(kanjo, "action", "records/actions", { of: token, cursor, limit: 10 }, options)
      }
      columns={[
        ...columns,
        { header: t("inbox.changed"), wide: true, cell: (it) => <Time ms={it.time_ms} /> },
        { header: t("status"), align: "end", cell: (it) => <StateBadge record={it} /> },
      ]}
      rowKey={({ id }) => id}
      empty={t("inbox.noHistory")}
    />
  );
  return (
    <Panel title={t("inbox.history")} actions={choice} flush>
      {table || pending}
    </Panel>
  );
}

export function InboxPage() {
  const [t, columns] = [useT(), useColumns()];
  const actions = (
    <>
      <OfficerButton />
      <Button component={Link} to="/console/approvals/new" leftSection={<Plus size={16} />}>
        {t("propose.title")}
      </Button>
    </>
  );
  return (
    <ScopedPage scope="read-all" title={t("inbox.title")} description={t("inbox.description")} actions={actions}>
      <Panel title={t("inbox.open")} flush>
        <PagedTable<Action>
          label={t("inbox.open")}
          queryKey={["proposals"]}
          load={(kanjo, cursor, options) => loadRecords(kanjo, "action", "proposals", { cursor, limit: 20 }, options)}
          columns={[
            ...columns,
            { header: t("inbox.deadline"), wide: true, cell: (it) => <Time ms={it.expires_ms} /> },
            { header: t("inbox.approvals"), align: "end", cell: (it) => <Approvals record={it} /> },
          ]}
          rowKey={({ id }) => id}
          empty={<Empty icon={CircleCheck} title={t("inbox.none")} />}
          live
        />
      </Panel>
      <History />
    </ScopedPage>
  );
}
