/** The list of tokens, and one token with its supply, policy, roles and holders. */

import { useKanjo } from "@/app/connection";
import { formatDuration, formatNumber } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { Account, Amount, Columns, Facts, Loaded, Page, PagedTable, Panel, SafeText, Time } from "@/components";
import { type Kanjo, ledger, tokenAddress, tokenKey, type Verified } from "@kanjo/sdk";
import { Badge, Stack } from "@mantine/core";
import { useState } from "react";
import { Link, useParams } from "react-router";
import { AddressLink, Items, Value } from "../fields";
import { LinkGraph } from "../graph/LinkGraph";
import { useT, useTerm } from "../i18n";
import { ensureSame, Proven, Reported, type Row, rowOf } from "../proven";
import { RelatedRows } from "../related";

const PAGE_SIZE = 20;
const TokenList = { parse: (json: unknown) => (json as unknown[]).slice(0, PAGE_SIZE + 1).map(ledger.TokenView.parse) };

export function TokensPage() {
  const t = useT();
  return (
    <Page title={t("tokens.title")}>
      <Panel flush>
        <PagedTable
          label={t("tokens.title")}
          queryKey={["tokens"]}
          load={async (kanjo, from, options) => {
            const tokens = await kanjo.get(TokenList, "tokens", { from }, options);
            return { rows: tokens.slice(0, PAGE_SIZE), next: tokens[PAGE_SIZE]?.id ?? null };
          }}
          columns={[
            {
              header: t("columns.token"),
              cell: (it) => (
                <Link to={`/tokens/${it.id}`}>
                  <span className="nowrap">
                    <SafeText>{it.symbol}</SafeText>
                  </span>
                </Link>
              ),
            },
            { header: t("columns.name"), cell: (it) => <SafeText>{it.name}</SafeText> },
            { header: t("tokens.issuer"), cell: (it) => <Account id={it.issuer} />, wide: true },
            {
              header: t("tokens.supply"),
              cell: (it) => (it.totals_hidden ? t("tokens.hidden") : <Amount units={it.supply_minor} token={it} />),
              align: "end",
            },
          ]}
          rowKey={(it) => it.id}
          empty={t("tokens.none")}
        />
      </Panel>
    </Page>
  );
}

/** If the totals are hidden, the proven ones are those of some earlier block. */
function Supply({ token, isHidden }: { token: Row<"token">; isHidden: boolean }) {
  const [t, term, { contracts }] = [useT(), useTerm(), useKanjo().genesis.rules];
  return (
    <Stack>
      <div className="transfer">
        <strong>
          {isHidden ? t("tokens.hidden") : <Amount units={token.issued_minor - token.redeemed_minor} token={token} />}
        </strong>
      </div>
      <Facts
        items={[
          !isHidden && [term("issued"), <Amount units={token.issued_minor} token={token} />],
          !isHidden && [term("redeemed"), <Amount units={token.redeemed_minor} token={token} />],
          [t("tokens.issuer"), <Account id={token.issuer} />],
          [term("decimals"), token.decimals],
          [term("number"), token.id],
          contracts && [t("contracts.address"), <AddressLink value={tokenAddress(token.id)} />],
        ]}
      />
    </Stack>
  );
}

const POLICY_FLAGS = ["freezable", "seizable", "allow_list", "credit", "floors", "limits_per_user"] as const;

function Policy({ policy, token }: { policy: ledger.Policy; token: Row<"token"> }) {
  const [t, term, language] = [useT(), useTerm(), useLanguage()];
  const { fee, reversal, supply_cap_minor: supply_cap, classes = [], notice_ms } = policy;
  const none = <span className="dimmed">{t("none")}</span>;
  const flag = (name: (typeof POLICY_FLAGS)[number]) =>
    [t(`tokens.${name}`), policy[name] ? t("yes") : <span className="dimmed">{t("no")}</span>] as const;
  const rate = fee && (
    <>
      <Amount units={fee.flat_minor} token={token} /> + {fee.basis_points / 100}%
    </>
  );
  return (
    <Facts
      items={[
        [term("fee"), rate ?? none],
        fee && [t("tokens.feeReceiver"), <Account id={fee.receiver} />],
        fee && [t("tokens.feeContracts"), term(fee.contracts ?? "refuse")],
        [term("supply_cap"), typeof supply_cap === "bigint" ? <Amount units={supply_cap} token={token} /> : none],
        [
          t("tokens.reversal"),
          reversal
            ? t("tokens.within", {
                window: formatDuration(reversal.window_ms, language),
                clawback: term(reversal.clawback),
              })
            : none,
        ],
        ...POLICY_FLAGS.map(flag),
        classes.length > 0 && [
          term("classes"),
          <Value name="classes" value={classes.map((it, index) => ({ class: index, ...it }))} token={token.id} />,
        ],
        policy.max_interest_ppm != null && [term("max_interest_ppm"), policy.max_interest_ppm],
        token.rules && [t("tokens.amendments.title"), t(`tokens.amendments.${policy.amendments ?? "limits"}`)],
        !!notice_ms && [term("notice_ms"), formatDuration(notice_ms, language)],
      ]}
    />
  );
}

/** A token's record keeps an announced policy beside the old one, also after it takes effect. */
function Policies({ token }: { token: Row<"token"> }) {
  const [t, scheduled] = [useT(), token.rules?.scheduled_policy];
  if (scheduled && scheduled.from_ms <= Date.now()) return <Policy policy={scheduled.policy} token={token} />;
  return (
    <Stack>
      <Policy policy={token.rules?.policy ?? {}} token={token} />
      {scheduled && (
        <div className="operation">
          <h3>
            {t("tokens.scheduled")} <Time ms={scheduled.from_ms} style="full" />
          </h3>
          <Policy policy={scheduled.policy} token={token} />
        </div>
      )}
    </Stack>
  );
}

function Holders({ token }: { token: Row<"token"> }) {
  const [t, supply] = [useT(), token.issued_minor - token.redeemed_minor];
  const [total, setTotal] = useState<number>();
  const share = ({ amount_minor: amount }: ledger.Holder) => {
    const percent = supply > 0n ? Number((amount * 10_000n) / supply) / 100 : 0;
    return (
      <span className="share">
        <span className="share-bar wide-only">
          <span style={{ width: `${Math.min(percent, 100)}%` }} />
        </span>
        <span>{percent.toFixed(2)}%</span>
      </span>
    );
  };
  return (
    <Reported
      title={t("tokens.holders")}
      description={total !== undefined && t("tokens.holdersHint", { number: formatNumber(total) })}
      flush
    >
      <PagedTable
        label={t("tokens.holders")}
        queryKey={["holders", token.id]}
        load={async (kanjo, cursor, options) => {
          const page = await kanjo.get(ledger.HolderPage, `tokens/${token.id}/holders`, { cursor, limit: 10 }, options);
          setTotal(page.total);
          return { rows: page.holders, next: page.next_cursor };
        }}
        columns={[
          { header: t("columns.wallet"), cell: (it) => <Account id={it.wallet} /> },
          { header: t("columns.amount"), cell: (it) => <Amount units={it.amount_minor} token={token} />, align: "end" },
          { header: t("tokens.share"), cell: share, align: "end" },
        ]}
        rowKey={(it) => it.wallet}
        empty={t("tokens.noHolders")}
      />
    </Reported>
  );
}

function Roles({ view }: { view: ledger.TokenView }) {
  const [t, term] = [useT(), useTerm()];
  const holders = ({ holders, threshold }: ledger.AuthorityView) => (
    <span className="inline-list">
      {holders.length > 1 && <Badge color="gray">{t("threshold", { threshold, total: holders.length })}</Badge>}
      <Items items={holders}>{(id) => <Account id={id} />}</Items>
    </span>
  );
  return <Facts items={view.authorities.map((it) => [term(it.role), holders(it)])} />;
}

type TokenProof = Verified<"state" | "absence"> & { token: Row<"token">; view: ledger.TokenView };

async function prove(kanjo: Kanjo, name: string, options: { signal: AbortSignal }): Promise<TokenProof> {
  const { id } = await kanjo.token(/^\d+$/.test(name) ? Number(name) : name, options);
  const [proof, view] = await Promise.all([
    kanjo.proveRow("tokens", tokenKey(id), options),
    kanjo.get(ledger.TokenView, `tokens/${id}`, {}, options),
  ]);
  const token = rowOf("token", proof);
  // The supply can change between the two answers, but these cannot.
  ensureSame("the token", [view.symbol, view.name, view.decimals], [token?.symbol, token?.name, token?.decimals]);
  return { ...proof, token: token!, view };
}

export function TokenPage() {
  const [t, { id = "" }] = [useT(), useParams()];
  const proof = useLedger(["token-proof", id], (kanjo, options) => prove(kanjo, id, options), { live: true });
  const { token, view } = proof.data ?? {};
  return (
    <Page
      title={token?.symbol ?? t("columns.token")}
      description={<SafeText>{token?.name}</SafeText>}
      actions={
        view?.frozen && (
          <Badge color="red" size="lg">
            {t("tokens.frozen")}
          </Badge>
        )
      }
    >
      <Columns min={340}>
        <Proven title={t("tokens.supply")} query={proof}>
          {(it) => <Supply token={it.token} isHidden={!!it.view.totals_hidden} />}
        </Proven>
        {token && (
          <Proven title={t("tokens.policy")} query={proof}>
            {(it) => <Policies token={it.token} />}
          </Proven>
        )}
      </Columns>
      {token && (
        <>
          <Holders token={token} />
          <Columns min={400}>
            <Reported title={t("tokens.roles")}>
              <Loaded query={proof}>{(it) => <Roles view={it.view} />}</Loaded>
            </Reported>
            <RelatedRows
              of={token.id}
              tables={[
                "actions",
                "freezes",
                "pending_payments",
                "payment_requests",
                "schedules",
                "reversals",
                "categories",
                "closes",
                "interbank_agreements",
                "bridge_transfers",
              ]}
            />
          </Columns>
          <LinkGraph root={token} />
        </>
      )}
    </Page>
  );
}
