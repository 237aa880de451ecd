/** One wallet: its proven balances, and its statement in one token. */

import { useKanjo } from "@/app/connection";
import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Account, Columns, Facts, Height, Id, Loaded, Page, SafeText, Time, useName } from "@/components";
import { BalanceAmount } from "@/components";
import { idKey, type Kanjo, type ledger, type Verified, walletAddress, walletOfAddress } from "@kanjo/sdk";
import { Badge, Stack } from "@mantine/core";
import { Snowflake } from "lucide-react";
import { useParams, useSearchParams } from "react-router";
import { AddressLink, Items } from "../fields";
import { LinkGraph } from "../graph/LinkGraph";
import { useT, useTerm } from "../i18n";
import { Absence, ensureSame, Proven, Reported, type Row, rowOf } from "../proven";
import { RelatedRows } from "../related";
import { LabelFields } from "./accounts";
import { Statement } from "./statement";

type WalletProof = Verified<"wallet" | "absence"> & { view?: ledger.WalletView };

/** Proves a wallet, and compares the node's plain answer with the proof where both have one version. */
async function prove(kanjo: Kanjo, id: string, options: { signal: AbortSignal }): Promise<WalletProof> {
  const proof = await kanjo.proveWallet(id, { ...options, fromToken: 0 });
  if (proof.fact.kind === "absence") return proof;
  const view = await kanjo.wallet(id, options);
  ensureSame("the owner", view.owner, proof.fact.wallet.owner);
  for (const { token, version, balance_minor: balance, extra } of proof.fact.states) {
    const reported = view.balances.find((it) => it.token === token && it.version === version);
    const overdraft = extra?.overdraft_minor ?? 0n;
    const proven = [balance - overdraft, extra?.reserved_minor ?? 0n, overdraft];
    if (reported)
      ensureSame("a balance", [reported.balance_minor, reported.reserved_minor, reported.overdraft_minor], proven);
  }
  return { ...proof, view };
}

/** Returns a wallet's only address, which is that of its owner if that is a contract or an Ethereum key. */
export async function proveAddress(kanjo: Kanjo, { id, owner }: Row<"wallet">, options: { signal: AbortSignal }) {
  const user = rowOf("user", await kanjo.proveRow("users", idKey(owner), options));
  ensureSame("the owner", user?.id, owner);
  const own = "single" in user!.access ? user!.access.single.replace("address:", "0x") : "";
  return own.startsWith("0x") && walletOfAddress(kanjo.chain, own) === id ? own : walletAddress(id);
}

function Balance({
  state,
  isChosen,
  onChoose,
}: {
  state: Row<"wallet_state">;
  isChosen: boolean;
  onChoose: () => void;
}) {
  const [term, { wallet, token, extra }] = [useTerm(), state];
  const [own, reserved] = [state.balance_minor - (extra?.overdraft_minor ?? 0n), extra?.reserved_minor ?? 0n];
  const part = (name: string, units: bigint) => (
    <small className="dimmed">
      {term(name)} <BalanceAmount {...{ units, wallet, token }} />
    </small>
  );
  return (
    <button className="balance" aria-pressed={isChosen} onClick={onChoose}>
      <strong>
        <BalanceAmount units={own + reserved} {...{ wallet, token }} />
      </strong>
      {reserved > 0n && part("reserved", reserved)}
      {reserved > 0n && part("available", own)}
      {!!extra?.claims_minor && part("claims", extra.claims_minor)}
    </button>
  );
}

function Restrictions({ view }: { view: ledger.WalletView }) {
  const [t, term] = [useT(), useTerm()];
  const frozen = view.balances.filter((it) => it.frozen).slice(0, 5);
  return (
    <>
      {view.closed && (
        <Badge color="gray" size="lg">
          {t("wallets.closed")}
        </Badge>
      )}
      {frozen.map(({ token, symbol, frozen }) => (
        <Badge key={token} color="red" size="lg" leftSection={<Snowflake size={13} />}>
          <SafeText>{t("wallets.frozen", { symbol, direction: term(frozen!) })}</SafeText>
        </Badge>
      ))}
    </>
  );
}

/** What each freeze of a balance applies to, and when it ends. */
function Freezes({ balance }: { balance: ledger.BalanceView }) {
  const [t, term] = [useT(), useTerm()];
  return (
    <Reported title={t("wallets.freezes", { symbol: balance.symbol })}>
      <Facts
        items={balance.freezes.map(({ scope, direction, until_ms }) => [
          term(scope),
          <>
            {term(direction)}
            <small className="dimmed sub-line">
              {until_ms === null ? (
                t("wallets.indefinite")
              ) : (
                <>
                  {term("until_ms")} <Time ms={until_ms} />
                </>
              )}
            </small>
          </>,
        ])}
      />
    </Reported>
  );
}

export function WalletPage() {
  const [t, { id = "" }, [search, setSearch]] = [useT(), useParams(), useSearchParams()];
  const proof = useLedger(["wallet-proof", id], (kanjo, options) => prove(kanjo, id, options), { live: true });
  const name = useName(id);
  const fact = proof.data?.fact.kind === "wallet" ? proof.data.fact : null;
  const enabled = !!useKanjo().genesis.rules.contracts && !!fact;
  const { data: address } = useLedger(
    ["wallet-address", id],
    (kanjo, options) => proveAddress(kanjo, fact!.wallet, options),
    { immutable: true, enabled },
  );
  const busiest = fact?.states.toSorted((a, b) => b.version - a.version)[0];
  const chosen = fact?.states.find((it) => `${it.token}` === search.get("token")) ?? busiest;
  const frozen = proof.data?.view?.balances.find((it) => it.token === chosen?.token && it.frozen);
  const balances = ({ fact, at }: WalletProof) =>
    fact.kind === "absence" ? (
      <Absence />
    ) : (
      <Stack>
        {fact.states.length === 0 && <div className="dimmed">{t("wallets.noBalances")}</div>}
        <div className="balances">
          <Items items={fact.states}>
            {(state) => (
              <Balance
                state={state}
                isChosen={state === chosen}
                onChoose={() => setSearch({ token: `${state.token}` }, { replace: true })}
              />
            )}
          </Items>
        </div>
        {fact.tokens.last < 0xffff_ffff && (
          <div className="dimmed">{t("wallets.partial", { last: formatNumber(fact.tokens.last) })}</div>
        )}
        <Facts
          items={[
            [t("columns.owner"), <Account id={fact.wallet.owner} />],
            address && [t("contracts.address"), <AddressLink value={address} />],
            [t("proof.asOf"), <Height value={at.height} />],
          ]}
        />
      </Stack>
    );
  return (
    <Page
      title={t("columns.wallet")}
      heading={name && <SafeText>{name}</SafeText>}
      description={<Id value={id} to={null} full />}
      actions={proof.data?.view && <Restrictions view={proof.data.view} />}
    >
      <Columns min={340}>
        <Proven title={t("columns.balances")} query={proof}>
          {balances}
        </Proven>
        {frozen && !proof.error && <Freezes balance={frozen} />}
        {proof.data?.view?.label && (
          <Reported title={t("users.label")}>
            <Loaded query={proof}>{({ view }) => <LabelFields label={view?.label ?? null} />}</Loaded>
          </Reported>
        )}
      </Columns>
      {chosen && <Statement key={chosen.token} state={chosen} />}
      {fact && <LinkGraph key={`graph-${chosen?.token}`} root={chosen ?? fact.wallet} />}
      {fact && (
        <RelatedRows
          of={fact.wallet.id}
          tables={[
            "pending_payments",
            "payment_requests",
            "schedules",
            "freezes",
            "claims",
            "actions",
            "classifications",
            "accruals",
            "bridge_transfers",
          ]}
        />
      )}
    </Page>
  );
}
