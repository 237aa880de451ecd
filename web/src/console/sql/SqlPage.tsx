/** The SQL editor, with its schema browser and history. Queries only read, with the viewer's rights. */

import { connect } from "@/app/connection";
import { formatNumber, reveal, shorten, timeZone } from "@/app/format";
import { useIdentity, useLedger } from "@/app/queries";
import { useSession } from "@/app/session";
import { Empty, Loaded, Panel } from "@/components";
import { ApiError, ledger } from "@kanjo/sdk";
import { ActionIcon, Button, NativeSelect, Stack, Tabs, TextInput } from "@mantine/core";
import { useLocalStorage, useSessionStorage } from "@mantine/hooks";
import { useMutation } from "@tanstack/react-query";
import { DatabaseZap, History, Play, Search } from "lucide-react";
import { useRef, useState } from "react";
import { ScopedPage } from "../access";
import { useT } from "../messages";
import { Editor, type EditorHandle, type Statement } from "./Editor";
import { offsetOf, Rows, SqlFailure } from "./Result";

const EXAMPLE =
  "SELECT symbol, name, kanjo.to_decimal(id, issued_minor - redeemed_minor) AS supply\nFROM tokens\nORDER BY id;";
const COLUMNS = `SELECT CASE WHEN table_schema IN ('public', 'kanjo') THEN '' ELSE quote_ident(table_schema) || '.' END
  || quote_ident(table_name), column_name, data_type FROM information_schema.columns
  WHERE table_schema NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, ordinal_position`;
const ROW_LIMITS = [100, 1000, 10_000];
const HISTORY_MAX = 50;
const TABLES_SHOWN_MAX = 200;
/** Longer than the server lets a query run, so that its own error arrives. */
const TIMEOUT_MS = 30_000;

type Tables = Map<string, { name: string; type: string }[]>;

/** Reads the tables that `user` may see, each with its columns. */
const useSchema = (user: string | undefined) =>
  useLedger(["sql-schema", user], async (kanjo, options) => {
    const { rows } = await kanjo.post(ledger.SqlRows, "sql/query", { sql: COLUMNS, user, limit: 10_000 }, options);
    const tables: Tables = new Map();
    for (const [table, name, type] of rows as [string, string, string][])
      tables.set(table, [...(tables.get(table) ?? []), { name, type }]);
    return {
      tables,
      completions: Object.fromEntries([...tables].map(([table, columns]) => [table, columns.map((it) => it.name)])),
    };
  });

function SchemaBrowser({ tables, onQuery }: { tables: Tables; onQuery: (sql: string) => void }) {
  const t = useT();
  const [filter, setFilter] = useState("");
  const matching = [...tables].filter(([table]) => table.toLowerCase().includes(filter.trim().toLowerCase()));
  return (
    <>
      <TextInput
        m="xs"
        size="xs"
        aria-label={t("sql.findTable")}
        placeholder={t("sql.findTable")}
        leftSection={<Search size={14} />}
        value={filter}
        onChange={(event) => setFilter(event.target.value)}
      />
      <ul className="side-list">
        {matching.slice(0, TABLES_SHOWN_MAX).map(([table, columns]) => (
          <li key={table} className="schema-table">
            <details>
              <summary className="mono">{reveal(table)}</summary>
              {columns.map(({ name, type }) => (
                <div key={name} className="mono">
                  {reveal(name)} <span className="dimmed">{type}</span>
                </div>
              ))}
            </details>
            <ActionIcon
              variant="subtle"
              color="gray"
              size={24}
              aria-label={t("sql.preview", { table: reveal(table) })}
              onClick={() => onQuery(`SELECT * FROM ${table} LIMIT 100;`)}
            >
              <Play size={12} />
            </ActionIcon>
          </li>
        ))}
      </ul>
    </>
  );
}

function QueryHistory({
  queries,
  onPick,
  onClear,
}: {
  queries: string[];
  onPick: (sql: string) => void;
  onClear: () => void;
}) {
  const t = useT();
  if (queries.length === 0) return <Empty icon={History} title={t("sql.noHistory")} />;
  return (
    <>
      <ul className="side-list">
        {queries.map((sql) => (
          <li key={sql}>
            <button type="button" className="past-query mono" onClick={() => onPick(sql)}>
              {sql.slice(0, 160)}
            </button>
          </li>
        ))}
      </ul>
      <Button variant="subtle" color="gray" size="xs" m="xs" onClick={onClear}>
        {t("sql.clearHistory")}
      </Button>
    </>
  );
}

function Workbench() {
  const [t, { apiKey, pin }, users] = [useT(), useSession(), useIdentity().data?.users ?? []];
  const [[user, setUser], [limit, setLimit]] = [useState(users[0]), useState(1000)];
  const [draft, setDraft] = useSessionStorage({
    key: "kanjo.sql-draft",
    defaultValue: EXAMPLE,
    getInitialValueInEffect: false,
  });
  const [queries, setQueries] = useLocalStorage<string[]>({ key: `kanjo.sql-history.${pin?.chain}`, defaultValue: [] });
  const [editor, schema] = [useRef<EditorHandle>(null), useSchema(user)];
  const query = useMutation({
    async mutationFn({ text: sql }: Statement) {
      setQueries((earlier) => [sql, ...earlier.filter((it) => it !== sql)].slice(0, HISTORY_MAX));
      const [kanjo, start] = [await connect(apiKey, pin?.genesis, TIMEOUT_MS), performance.now()];
      const result = await kanjo.post(ledger.SqlRows, "sql/query", { sql, user, limit, time_zone: timeZone });
      return { result, elapsedMs: Math.round(performance.now() - start) };
    },
    onError(error, { text, from }) {
      const offset = offsetOf(error, text);
      if (offset !== null) editor.current?.moveTo(from + offset);
    },
  });
  const run = () => {
    const statement = editor.current!.statement();
    if (!query.isPending && statement.text.trim()) query.mutate(statement);
  };
  if (schema.error instanceof ApiError && schema.error.code === "no_sql") {
    return (
      <Panel>
        <Empty icon={DatabaseZap} title={t("sql.notServed")}>
          {t("sql.notServedText")}
        </Empty>
      </Panel>
    );
  }
  const limits = ROW_LIMITS.map((count) => ({
    value: `${count}`,
    label: t("sql.limit", { rows: formatNumber(count) }),
  }));
  return (
    <div className="split" data-side="narrow">
      <Stack miw={0}>
        <Panel flush>
          <Editor
            ref={editor}
            label={t("sql.editor")}
            initial={draft}
            schema={schema.data?.completions}
            onChange={setDraft}
            onRun={run}
          />
          <div className="toolbar">
            <Button size="xs" leftSection={<Play size={14} />} loading={query.isPending} onClick={run}>
              {t("sql.run")}
            </Button>
            <small className="dimmed wide-only">{t("sql.shortcut")}</small>
            {users.length > 1 && (
              <NativeSelect
                size="xs"
                aria-label={t("sql.user")}
                data={users.map((value) => ({ value, label: shorten(value) }))}
                value={user}
                onChange={(event) => setUser(event.target.value)}
              />
            )}
            <NativeSelect
              size="xs"
              aria-label={t("sql.rowLimit")}
              data={limits}
              value={limit}
              onChange={(event) => setLimit(Number(event.target.value))}
            />
          </div>
        </Panel>
        {query.error && <SqlFailure error={query.error} sql={query.variables.text} />}
        {query.data && <Rows key={query.submittedAt} {...query.data} />}
      </Stack>
      <Panel flush>
        <Tabs defaultValue="schema">
          <Tabs.List grow>
            <Tabs.Tab value="schema">{t("sql.tables")}</Tabs.Tab>
            <Tabs.Tab value="history">{t("sql.history")}</Tabs.Tab>
          </Tabs.List>
          <Tabs.Panel value="schema">
            <Loaded query={schema}>
              {({ tables }) => (
                <SchemaBrowser tables={tables} onQuery={(sql) => (editor.current!.append(sql), run())} />
              )}
            </Loaded>
          </Tabs.Panel>
          <Tabs.Panel value="history">
            <QueryHistory
              queries={queries}
              onPick={(sql) => editor.current!.append(sql)}
              onClear={() => setQueries([])}
            />
          </Tabs.Panel>
        </Tabs>
      </Panel>
    </div>
  );
}

export default function SqlPage() {
  const t = useT();
  return (
    <ScopedPage scope="read-all" title={t("sql.title")} description={t("sql.description")}>
      <Workbench />
    </ScopedPage>
  );
}
