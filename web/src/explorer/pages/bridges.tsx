/** The list of bridges, and one bridge with its signers, tokens and transfers. */

import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Account, Amount, Columns, Id, Page, Panel, SafeText } from "@/components";
import { idKey, ledger } from "@kanjo/sdk";
import { Alert, Badge, Stack } from "@mantine/core";
import { Link, useParams } from "react-router";
import { Fields, TokenLink, TransferStatus } from "../fields";
import { useT, useTerm } from "../i18n";
import { Absence, ensureSame, Proven, Reported, rowOf } from "../proven";
import { routeOfRow, RowTable } from "../related";

const quorumOf = ({ threshold, addresses }: ledger.BridgeSigners) => ({ threshold, total: addresses.length });

export function BridgesPage() {
  const [t, term] = [useT(), useTerm()];
  return (
    <Page title={t("bridges.title")} description={t("bridges.hint")}>
      <Panel flush>
        <RowTable
          table="bridges"
          kind="bridge"
          of="all"
          columns={[
            {
              header: term("name"),
              cell: ({ record }) => (
                <Link to={routeOfRow(record)}>
                  <SafeText>{record.name}</SafeText>
                </Link>
              ),
            },
            {
              header: term("status"),
              cell: ({ record }) => (
                <Badge color={record.halt ? "red" : "green"}>
                  {t(record.halt ? "bridges.halted" : "bridges.open")}
                </Badge>
              ),
            },
            { header: term("chain_id"), cell: (it) => it.record.chain_id },
            { header: term("contract"), cell: (it) => <Id value={it.record.contract} />, wide: true },
            { header: term("signers"), cell: (it) => t("threshold", quorumOf(it.record.signers)), align: "end" },
          ]}
        />
      </Panel>
    </Page>
  );
}

function Traffic({ id }: { id: string }) {
  const [t, term] = [useT(), useTerm()];
  const amount = (units: bigint, token: number | null) =>
    token ? <Amount units={units} token={token} /> : t("fields.units", { units: formatNumber(units) });
  return (
    <>
      <Reported title={t("tokens.title")} flush>
        <RowTable
          table="bridge_tokens"
          kind="bridge_token"
          of={id}
          columns={[
            { header: term("token"), cell: (it) => <TokenLink id={it.record.token} /> },
            {
              header: t("bridges.origin"),
              cell: ({ record }) => (record.guest ? <Id value={record.guest} /> : t("bridges.own")),
              wide: true,
            },
            {
              header: term("daily"),
              cell: ({ record }) => amount(record.limits.daily_minor, record.token),
              align: "end",
            },
            {
              header: term("in_flight"),
              cell: ({ record }) => amount(record.in_flight_minor, record.token),
              align: "end",
            },
            {
              header: term("shortfall"),
              cell: ({ record }) => amount(record.shortfall_minor, record.token),
              align: "end",
            },
          ]}
        />
      </Reported>
      <Reported title={term("bridge_transfers")} flush>
        <RowTable
          table="bridge_transfers"
          kind="bridge_transfer"
          of={id}
          columns={[
            {
              header: term("transfer"),
              cell: ({ record }) => (
                <Link to={routeOfRow(record)}>
                  {term(record.direction)} {record.sequence}
                </Link>
              ),
            },
            {
              header: term("wallet"),
              cell: ({ record }) => record.wallet && <Account id={record.wallet} />,
              wide: true,
            },
            { header: t("bridges.address"), cell: (it) => <Id value={it.record.address} />, wide: true },
            { header: term("status"), cell: (it) => <TransferStatus {...it.record} /> },
            { header: term("amount"), cell: ({ record }) => amount(record.amount_minor, record.token), align: "end" },
          ]}
        />
      </Reported>
    </>
  );
}

export function BridgePage() {
  const [t, term, { id = "" }] = [useT(), useTerm(), useParams()];
  const proof = useLedger(
    ["bridge", id],
    async (kanjo, options) => {
      const proof = await kanjo.proveRow("bridges", idKey(ledger.BridgeId.parse(id)), options);
      ensureSame("the kind of proof", proof.fact.kind, rowOf("bridge", proof) ? "state" : "absence");
      return proof;
    },
    { live: true },
  );
  const bridge = rowOf("bridge", proof.data);
  return (
    <Page title={bridge?.name ?? term("bridge")} description={<Id value={id} to={null} full />}>
      {bridge?.halt && (
        <Alert color="red" title={t("bridges.halted")}>
          {t(`bridges.reasons.${bridge.halt.reason}`)} {t("bridges.waiting")}
        </Alert>
      )}
      <Columns min={340}>
        <Proven title={term("bridge")} query={proof}>
          {() =>
            bridge ? <Fields of={bridge} omit={["table", "id", "links", "name", "signers", "guests"]} /> : <Absence />
          }
        </Proven>
        {bridge && (
          <Proven title={t("bridges.trust")} query={proof}>
            {() => (
              <Stack gap="xs">
                {t("bridges.signers", quorumOf(bridge.signers))}
                {bridge.signers.addresses.map((it) => (
                  <Id key={it} value={it} full />
                ))}
                <div className="dimmed">{t("bridges.governance")}</div>
              </Stack>
            )}
          </Proven>
        )}
      </Columns>
      {bridge && <Traffic id={bridge.id} />}
    </Page>
  );
}
