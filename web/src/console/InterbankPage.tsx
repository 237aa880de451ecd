/** A bank's position towards the other banks, its terms, and netting rounds. */

import { useLedger } from "@/app/queries";
import { Amount, type Column, Columns, Id, Loaded, Panel, SlicedTable, Stat, TokenSymbol } from "@/components";
import { type Kanjo, ledger } from "@kanjo/sdk";
import { Badge, Checkbox, NativeSelect } from "@mantine/core";
import { useState } from "react";
import { ScopedPage } from "./access";
import { OfficerButton, useOfficer } from "./approvals/Officer";
import { Party } from "./approvals/Review";
import { AmountInput, type Draft, IdInput, SignedForm } from "./forms";
import { useT } from "./messages";
import { textOf, useTokenChoice } from "./shared";

const MODES = ["immediate", "netting", "confidential"] as const;

const nameOf = (mode: ledger.SettlementMode) => (typeof mode === "string" ? mode : "confidential");
const tokenOf = (kanjo: Kanjo, form: FormData, name: string) => kanjo.token(textOf(form, name).toUpperCase());

function Agreements({ position: { token, agreements } }: { position: ledger.InterbankPosition }) {
  const t = useT();
  const money = (units: bigint) => <Amount units={units} token={token} />;
  const bank = ({ other, is_active, terms, other_terms }: ledger.AgreementView) => {
    const isEnabled = terms.enabled && other_terms?.enabled;
    const status = is_active ? "active" : !other_terms ? "waiting" : isEnabled ? "unfit" : "disabled";
    return (
      <>
        <span className="party">
          <strong>
            <TokenSymbol token={other} />
          </strong>
          <Badge color={is_active ? "green" : "yellow"}>{t(`interbank.statuses.${status}`)}</Badge>
        </span>
        {status === "unfit" && <div className="dimmed">{t("interbank.unfitHint")}</div>}
      </>
    );
  };
  const settlement = ({ terms }: ledger.AgreementView) => (
    <>
      {t(`interbank.modes.${nameOf(terms.mode)}`)} · <TokenSymbol token={terms.settlement_token} />
    </>
  );
  const limits = ({ terms, other_terms }: ledger.AgreementView) => (
    <>
      {money(terms.limit_minor)}
      {other_terms && (
        <small className="dimmed sub-line">
          {t("interbank.theirLimit")} {money(other_terms.limit_minor)}
        </small>
      )}
    </>
  );
  const prefunded = ({ prefunded_minor: own, other_prefunded_minor: theirs }: ledger.AgreementView) => (
    <>
      {money(own)}
      <small className="dimmed sub-line">
        {t("interbank.theirLimit")} {money(theirs)}
      </small>
    </>
  );
  const unsettled = ({ unsettled_minor: unsettled }: ledger.AgreementView) => (
    <>
      {money(unsettled < 0n ? -unsettled : unsettled)}
      {unsettled !== 0n && (
        <small className="dimmed sub-line">{t(unsettled < 0n ? "interbank.weOwe" : "interbank.theyOwe")}</small>
      )}
    </>
  );
  const columns: Column<ledger.AgreementView>[] = [
    { header: t("interbank.bank"), cell: bank },
    { header: t("interbank.mode"), wide: true, cell: settlement },
    { header: t("interbank.limit"), align: "end", wide: true, cell: limits },
    { header: t("interbank.prefunded"), align: "end", wide: true, cell: prefunded },
    { header: t("interbank.sent"), align: "end", wide: true, cell: (it) => money(it.sent.total_minor) },
    { header: t("interbank.received"), align: "end", wide: true, cell: (it) => money(it.received.total_minor) },
    { header: t("interbank.unsettled"), align: "end", cell: unsettled },
  ];
  return (
    <Panel title={t("interbank.agreements")} flush>
      <SlicedTable
        label={t("interbank.agreements")}
        columns={columns}
        rows={agreements}
        size={20}
        rowKey={(it) => it.other}
        empty={t("interbank.none")}
      />
    </Panel>
  );
}

function Terms({ token }: { token: ledger.TokenId }) {
  const [t, [chosen, setChosen]] = [useT(), useState<string>("immediate")];
  async function draftOf(kanjo: Kanjo, form: FormData): Promise<Draft> {
    const [other, settlementToken] = [await tokenOf(kanjo, form, "other"), await tokenOf(kanjo, form, "settlement")];
    const limit = (await kanjo.token(token)).amount(textOf(form, "limit"));
    const [wallet, enabled] = [ledger.WalletId.parse(textOf(form, "wallet")), form.has("enabled")];
    const mode = ledger.SettlementMode.parse(
      chosen === "confidential" ? { confidential: textOf(form, "netting") } : chosen,
    );
    return {
      facts: [
        [t("token"), <TokenSymbol token={token} />],
        [t("interbank.other"), <TokenSymbol token={other.id} />],
        [t("interbank.limit"), <Amount units={limit.units} token={token} />],
        [t("interbank.mode"), t(`interbank.modes.${nameOf(mode)}`)],
        typeof mode === "object" && [t("netting.title"), <Id value={mode.confidential} full />],
        [t("interbank.settlementToken"), <TokenSymbol token={settlementToken.id} />],
        [t("interbank.wallet"), <Party id={wallet} />],
        [t("interbank.enabled"), t(enabled ? "yes" : "no")],
      ],
      content: (it) => it.setInterbankTerms({ token, other, limit, settlementToken, mode, wallet, enabled }),
    };
  }
  return (
    <SignedForm title={t("interbank.setTerms")} hint={t("interbank.setTermsHint")} draftOf={draftOf}>
      <Columns min={200}>
        <IdInput name="other" label={t("interbank.other")} />
        <IdInput name="settlement" label={t("interbank.settlementToken")} />
      </Columns>
      <AmountInput name="limit" label={t("interbank.limit")} description={t("interbank.limitHint")} required />
      <NativeSelect
        label={t("interbank.mode")}
        data={MODES.map((value) => ({ value, label: t(`interbank.modes.${value}`) }))}
        value={chosen}
        onChange={(event) => setChosen(event.target.value)}
      />
      {chosen === "confidential" && <IdInput name="netting" label={t("netting.title")} placeholder="kjn1…" />}
      <IdInput name="wallet" label={t("interbank.wallet")} placeholder="kjw1…" />
      <Checkbox name="enabled" label={t("interbank.enabled")} defaultChecked />
    </SignedForm>
  );
}

function Round({ position: { token, agreements } }: { position: ledger.InterbankPosition }) {
  const [t, netted] = [useT(), agreements.filter((it) => it.terms.mode === "netting")];
  if (netted.length === 0) return null;
  async function draftOf(_: Kanjo, form: FormData): Promise<Draft> {
    const settlement_token = Number(form.get("settlement"));
    const debts = netted.filter((it) => it.terms.settlement_token === settlement_token).map((it) => it.unsettled_minor);
    const net = debts.reduce((sum, it) => sum + it, 0n);
    return {
      facts: [
        [t("token"), <TokenSymbol token={token} />],
        [
          t(net < 0n ? "interbank.pays" : "interbank.receives"),
          <Amount units={net < 0n ? -net : net} token={settlement_token} />,
        ],
      ],
      content: { type: "net_interbank", token, settlement_token },
    };
  }
  return (
    <SignedForm title={t("interbank.round")} hint={t("interbank.roundHint")} draftOf={draftOf}>
      <NativeSelect name="settlement" label={t("interbank.settlementToken")}>
        {[...new Set(netted.map((it) => it.terms.settlement_token))].map((id) => (
          <option key={id} value={id}>
            <TokenSymbol token={id} />
          </option>
        ))}
      </NativeSelect>
    </SignedForm>
  );
}

function Position({ token }: { token: ledger.TokenId }) {
  const t = useT();
  const query = useLedger(
    ["interbank", token],
    async (kanjo, options) => ({ ...(await kanjo.interbankPosition(token, options)), token }),
    { live: true },
  );
  return (
    <Loaded query={query}>
      {(position) => (
        <>
          <Columns min={200}>
            <Stat label={t("interbank.issued")}>
              <Amount units={position.supply_minor - position.net_position_minor} token={token} />
            </Stat>
            <Stat label={t("interbank.netPosition")}>
              <Amount units={position.net_position_minor} token={token} />
            </Stat>
            <Stat label={t("interbank.supply")}>
              <Amount units={position.supply_minor} token={token} />
            </Stat>
          </Columns>
          <Agreements position={position} />
          <div className="split">
            <Terms token={token} />
            <Round position={position} />
          </div>
        </>
      )}
    </Loaded>
  );
}

export function InterbankPage() {
  const [t, officer] = [useT(), useOfficer()];
  const [token, choice, pending, hasNoToken] = useTokenChoice("action", { forOfficers: true });
  const actions = (
    <>
      {officer && <OfficerButton />}
      {choice}
    </>
  );
  return (
    <ScopedPage
      scope={hasNoToken ? "read-all" : "read-own"}
      title={t("interbank.title")}
      description={t("interbank.description")}
      actions={actions}
    >
      {token ? <Position key={token} token={token} /> : pending}
    </ScopedPage>
  );
}
