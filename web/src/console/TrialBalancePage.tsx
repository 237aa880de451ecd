/** The trial balance of a token. The node sums it; the browser adds up its lines again. */

import { download, formatNumber } from "@/app/format";
import { useLedger, useToken } from "@/app/queries";
import { Amount, type Column, Columns, DataTable, Height, Loaded, Panel, SafeText, Stat, Time } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Button } from "@mantine/core";
import { Download } from "lucide-react";
import { ScopedPage } from "./access";
import { toCsv } from "./csv";
import { useT } from "./messages";
import { useTokenChoice } from "./shared";

type Line = ledger.TrialBalanceLine;

function Report({ report: { token, lines, height, time_ms } }: { report: ledger.TrialBalance }) {
  const [t, { data: unit }] = [useT(), useToken(token)];
  const total = (side: "debit" | "credit") => lines.reduce((sum, line) => sum + line[side], 0n);
  const [debit, credit] = [total("debit"), total("credit")];
  const amount = (units: bigint) =>
    units === 0n ? <span className="dimmed">—</span> : <Amount units={units} token={token} />;
  const account = ({ account, category }: Line) => (
    <span className="party">
      {t(`trial.accounts.${account}`)}
      <span className="dimmed">
        <SafeText>{category}</SafeText>
      </span>
    </span>
  );
  const columns: Column<Line>[] = [
    { header: t("trial.account"), cell: account },
    { header: t("trial.count"), align: "end", wide: true, cell: ({ accounts }) => formatNumber(accounts) },
    { header: t("trial.debit"), align: "end", cell: (line) => amount(line.debit) },
    { header: t("trial.credit"), align: "end", cell: (line) => amount(line.credit) },
  ];
  const exportCsv = () => {
    const rows = lines.map((it) => [
      it.account,
      it.category,
      `${it.accounts}`,
      `${unit?.units(it.debit)}`,
      `${unit?.units(it.credit)}`,
    ]);
    download(
      `trial-balance-${unit?.symbol}-${height}.csv`,
      "text/csv",
      toCsv([["account", "category", "accounts", "debit", "credit"], ...rows]),
    );
  };
  const button = (
    <Button variant="default" size="xs" leftSection={<Download size={14} />} disabled={!unit} onClick={exportCsv}>
      {t("exportCsv")}
    </Button>
  );
  const asOf = (
    <>
      {t("trial.asOf")} <Height value={height} /> · <Time ms={time_ms} style="dateTime" />
    </>
  );
  return (
    <>
      <Columns min={200}>
        <Stat label={t("trial.totalDebit")}>
          <Amount units={debit} token={token} />
        </Stat>
        <Stat label={t("trial.totalCredit")}>
          <Amount units={credit} token={token} />
        </Stat>
        <Stat label={t("trial.difference")}>
          {debit === credit ? (
            <span className="good">{t("trial.balanced")}</span>
          ) : (
            <span className="bad">{amount(debit - credit)}</span>
          )}
        </Stat>
      </Columns>
      <Panel title={t("trial.lines")} description={<p className="plain">{asOf}</p>} actions={button} flush>
        <DataTable
          label={t("trial.lines")}
          columns={columns}
          rows={lines}
          rowKey={(_, index) => index}
          empty={t("trial.empty")}
        />
      </Panel>
    </>
  );
}

function TrialBalance({ token }: { token: number }) {
  const query = useLedger(["trial-balance", token], (kanjo, options) => kanjo.trialBalance(token, options));
  return <Loaded query={query}>{(report) => <Report report={report} />}</Loaded>;
}

export function TrialBalancePage() {
  const [t, [token, choice, pending]] = [useT(), useTokenChoice("action")];
  return (
    <ScopedPage scope="read-all" title={t("trial.title")} description={t("trial.description")} actions={choice}>
      {token ? <TrialBalance token={token} /> : pending}
    </ScopedPage>
  );
}
