/** The first page of customer support: one search for customers and their orders, or else the latest. */

import { useLedger } from "@/app/queries";
import { Account, DataTable, Empty, Loaded, PagedTable, Panel, SafeText } from "@/components";
import type { Column } from "@/components";
import { ledger } from "@kanjo/sdk";
import { Alert, Button, Group, TextInput } from "@mantine/core";
import { Search, SearchX } from "lucide-react";
import { Navigate, useSearchParams } from "react-router";
import { ScopedPage } from "../access";
import { useT } from "../messages";
import { submitting, textOf } from "../shared";
import { Customer, customerRoute, useItemColumns } from "./parts";
import { type Item, search } from "./search";

const QUERY_LENGTH_MAX = 200;
const PAGE_SIZE = 10;

function useCustomerColumns(): Column<{ id: string; label: ledger.LabelView | null }>[] {
  const t = useT();
  return [
    { header: t("support.customer"), cell: (it) => <Customer id={it.id} /> },
    { header: t("support.externalId"), cell: (it) => <SafeText>{it.label?.external_id}</SafeText> },
    { header: t("support.namespace"), cell: (it) => it.label && <Account id={it.label.namespace} />, wide: true },
  ];
}

function Overview() {
  const t = useT();
  return (
    <>
      <Panel title={t("support.latest")} flush>
        <PagedTable<Item>
          label={t("support.latest")}
          queryKey={["support-latest"]}
          load={async (kanjo, cursor, options) => {
            const page = await kanjo.get(ledger.PaymentPage, "payments", { cursor, limit: PAGE_SIZE }, options);
            return { rows: page.payments, next: page.next_cursor };
          }}
          columns={useItemColumns()}
          rowKey={(it) => it.id}
          empty={t("support.noPayments")}
          live
        />
      </Panel>
      <Panel title={t("support.customers")} flush>
        <PagedTable
          label={t("support.customers")}
          queryKey={["support-customers"]}
          load={async (kanjo, cursor, options) => {
            const page = await kanjo.get(ledger.UserPage, "users", { cursor, limit: PAGE_SIZE }, options);
            return { rows: page.users, next: page.next_cursor };
          }}
          columns={useCustomerColumns()}
          rowKey={(it) => it.id}
        />
      </Panel>
    </>
  );
}

function Results({ text }: { text: string }) {
  const [t, columns, customerColumns] = [useT(), useItemColumns(), useCustomerColumns()];
  const query = useLedger(["support-search", text], (kanjo, options) => search(kanjo, text, options));
  if (query.data?.account) return <Navigate to={customerRoute(query.data.account.id)} replace />;
  return (
    <Loaded query={query}>
      {({ customers, items, notes }) => (
        <>
          {notes.map((note) => (
            <Alert key={note} color="yellow" role="status">
              {t(`support.${note}`)}
            </Alert>
          ))}
          {customers.length > 0 && (
            <Panel title={t("support.customers")} flush>
              <DataTable
                label={t("support.customers")}
                columns={customerColumns}
                rows={customers}
                rowKey={(it) => it.id}
              />
            </Panel>
          )}
          {items.length > 0 && (
            <Panel title={t("support.items")} flush>
              <DataTable label={t("support.items")} columns={columns} rows={items} rowKey={(_, index) => index} />
            </Panel>
          )}
          {customers.length + items.length + notes.length === 0 && (
            <Panel>
              <Empty icon={SearchX} title={t("support.none")}>
                {t("support.noneHint")}
              </Empty>
            </Panel>
          )}
        </>
      )}
    </Loaded>
  );
}

export function SupportPage() {
  const [t, [parameters, setParameters]] = [useT(), useSearchParams()];
  const text = (parameters.get("q") ?? "").slice(0, QUERY_LENGTH_MAX).toWellFormed();
  return (
    <ScopedPage scope="read-all" title={t("support.title")} description={t("support.description")}>
      <Panel>
        <form role="search" onSubmit={submitting((form) => setParameters({ q: textOf(form, "q") }))}>
          <Group align="end" gap="sm" wrap="nowrap">
            <TextInput
              key={text}
              name="q"
              type="search"
              flex={1}
              label={t("support.find")}
              description={t("support.findHint")}
              leftSection={<Search size={16} />}
              defaultValue={text}
              maxLength={QUERY_LENGTH_MAX}
              autoCapitalize="off"
              spellCheck={false}
              required
              withAsterisk={false}
            />
            <Button type="submit">{t("support.search")}</Button>
          </Group>
        </form>
      </Panel>
      {text ? <Results text={text} /> : <Overview />}
    </ScopedPage>
  );
}
