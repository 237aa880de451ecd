/** The list of contracts, and one address with its code, money, storage and calls. */

import { useKanjo } from "@/app/connection";
import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Account, Columns, Empty, Facts, Id, Page, Panel } from "@/components";
import { addressKey, type Kanjo, ledger, walletOfAddress } from "@kanjo/sdk";
import { Link, useParams } from "react-router";
import { eventOf, tokenAt } from "../calls";
import { usePlaceColumns } from "../entries";
import { AddressLink, Bytes, Items, Outcome, TokenLink } from "../fields";
import { useT, useTerm } from "../i18n";
import { ensureSame, Proven, Reported, type Row, rowOf } from "../proven";
import { routeOfRow, RowTable } from "../related";
import { Booked } from "./statement";
import { proveAddress } from "./wallet";

function Receipts({ of }: { of: string }) {
  const [t, term, place] = [useT(), useTerm(), usePlaceColumns()];
  const link = (address?: string | null) => address && <AddressLink value={address} />;
  const logs = ({ calls }: Row<"evm_receipt">) => {
    const names = calls.flatMap((call) => call.logs.map((log) => eventOf(log)?.[0]));
    const known = [...new Set(names.filter(Boolean))].join(", ");
    return formatNumber(names.length) + (known && ` (${known})`);
  };
  return (
    <Reported title={term("evm_receipts")} flush>
      <RowTable
        table="evm_receipts"
        kind="evm_receipt"
        of={of}
        columns={[
          ...place,
          { header: term("sender"), cell: (it) => link(it.record.calls[0]?.from), wide: true },
          {
            header: term("contract"),
            cell: ({ record }) => link(record.calls[0]?.to ?? record.calls[0]?.created),
            wide: true,
          },
          { header: term("logs"), cell: (it) => logs(it.record), wide: true },
          { header: t("columns.status"), cell: (it) => <Outcome result={it.record.result} />, align: "end" },
        ]}
      />
    </Reported>
  );
}

export function ContractsPage() {
  const [t, term, place, rules] = [useT(), useTerm(), usePlaceColumns(), useKanjo().genesis.rules.contracts];
  return (
    <Page title={t("contracts.title")} description={rules && t("contracts.hint", { chain: rules.chain_id })}>
      <Panel flush>
        {rules ? (
          <RowTable
            table="evm_accounts"
            kind="evm_account"
            of="all"
            columns={[
              { header: term("address"), cell: (it) => <AddressLink value={it.record.address} /> },
              { header: term("code_hash"), cell: (it) => <Id value={it.record.code_hash ?? ""} />, wide: true },
              ...place,
            ]}
          />
        ) : (
          <Empty title={term("contracts_disabled")} />
        )}
      </Panel>
      {rules && <Receipts of="all" />}
    </Page>
  );
}

function Balances({ address }: { address: string }) {
  const t = useT();
  const proof = useLedger(
    ["address-balances", address],
    async (kanjo, options) => {
      const proof = await kanjo.proveWallet(walletOfAddress(kanjo.chain, address), { ...options, fromToken: 0 });
      const own = proof.fact.kind === "wallet" && (await proveAddress(kanjo, proof.fact.wallet, options));
      return { ...proof, isOwn: own === address };
    },
    { live: true },
  );
  const amount = ({ balance_minor: balance, extra, wallet, token }: Row<"wallet_state">) => (
    <Booked
      of={{ balance_minor: balance - (extra?.overdraft_minor ?? 0n), reserved_minor: extra?.reserved_minor ?? 0n }}
      {...{ wallet, token }}
    />
  );
  return (
    <Proven title={t("columns.balances")} query={proof}>
      {({ fact, isOwn }) =>
        fact.kind === "wallet" && isOwn ? (
          <Facts
            items={[
              [t("columns.wallet"), <Account id={fact.wallet.id} />],
              [t("columns.balance"), fact.states.length > 0 ? <Items items={fact.states}>{amount}</Items> : t("none")],
            ]}
          />
        ) : (
          <div className="dimmed">{t("contracts.noWallet")}</div>
        )
      }
    </Proven>
  );
}

function Storage({ address }: { address: string }) {
  const term = useTerm();
  const word = (digits: string) => <Bytes digits={digits.replace(/^0+(?=.)/, "")} />;
  return (
    <Reported title={term("evm_storage")} flush>
      <RowTable
        table="evm_storage"
        kind="evm_storage"
        of={address}
        columns={[
          { header: term("slot"), cell: ({ record }) => <Link to={routeOfRow(record)}>{word(record.slot)}</Link> },
          { header: term("value"), cell: (it) => word(it.record.value) },
        ]}
      />
    </Reported>
  );
}

async function prove(kanjo: Kanjo, address: string, options: { signal: AbortSignal }) {
  const proof = await kanjo.proveRow("evm_accounts", addressKey(ledger.Address.parse(address)), options);
  const account = rowOf("evm_account", proof);
  ensureSame("the kind of proof", proof.fact.kind, account ? "state" : "absence");
  const code = account?.code_hash
    ? rowOf("evm_code", await kanjo.proveRow("evm_code", account.code_hash, options))
    : null;
  ensureSame("the code", code?.code_hash ?? null, account?.code_hash ?? null);
  return { ...proof, nonce: account?.nonce ?? 0, code };
}

export function AddressPage() {
  const [t, term, address] = [useT(), useTerm(), (useParams().id ?? "").toLowerCase()];
  const proof = useLedger(["address", address], (kanjo, options) => prove(kanjo, address, options));
  const token = tokenAt(address);
  const isContract = !!(token || proof.data?.code);
  return (
    <Page title={term(isContract ? "contract" : "address")} description={<Id value={address} full />}>
      <Columns min={340}>
        <Proven title={term("evm_account")} query={proof}>
          {({ nonce, code }) => (
            <Facts
              items={[
                token
                  ? [t("contracts.facade"), <TokenLink id={token} />]
                  : [term("code"), code ? <Bytes digits={code.code} /> : t("none")],
                code && [term("code_hash"), <Id value={code.code_hash} to={routeOfRow(code)} />],
                !token && [term("nonce"), formatNumber(nonce)],
              ]}
            />
          )}
        </Proven>
        {proof.data && !token && <Balances address={address} />}
      </Columns>
      {proof.data && <Receipts of={address} />}
      {proof.data && isContract && <Storage address={address} />}
    </Page>
  );
}
