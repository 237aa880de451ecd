/** One customer as the node reports it: its wallets, their balances and freezes, and its payments. */

import { useKanjo } from "@/app/connection";
import { useLedger } from "@/app/queries";
import { Account, BalanceAmount, type Column, Facts, Id, Loaded, PagedTable, Panel, SafeText } from "@/components";
import { Time, TokenSymbol } from "@/components";
import { type Kanjo, ledger, walletId } from "@kanjo/sdk";
import { Badge, Button, Stack } from "@mantine/core";
import { Snowflake } from "lucide-react";
import { Link, useParams } from "react-router";
import { ScopedPage } from "../access";
import { useT } from "../messages";
import type { Options } from "../shared";
import { proposalRoute } from "./parts";
import { Payments } from "./Payments";

const WALLETS_PER_PAGE = 10;

/** `balance` is absent for a wallet that has never held money. */
interface Holding {
  wallet: ledger.WalletView;
  balance?: ledger.BalanceView;
}

async function loadHoldings(kanjo: Kanjo, owner: ledger.UserId, cursor: string | undefined, options: Options) {
  const page = await kanjo.get(ledger.WalletPage, "wallets", { owner, cursor, limit: WALLETS_PER_PAGE }, options);
  const wallets = await Promise.all(page.wallets.map(({ id }) => kanjo.wallet(id, options)));
  const rows = wallets.flatMap((wallet): Holding[] =>
    wallet.balances.length > 0 ? wallet.balances.map((balance) => ({ wallet, balance })) : [{ wallet }],
  );
  return { rows, next: page.next_cursor };
}

/** Each freeze is lifted where it was imposed: on the wallet, or on its owner. */
function Freezes({ wallet, balance: { token, freezes } }: Required<Holding>) {
  const t = useT();
  const action = (action: "freeze" | "unfreeze", subject: string, freeze?: string) => (
    <Button component={Link} to={proposalRoute(action, subject, token, freeze)} variant="default" size="compact-sm">
      {t(`support.${action}`)}
    </Button>
  );
  return (
    <Stack gap={6} align="end">
      {freezes.map(({ action: id, scope, direction, until_ms }) => (
        <Stack key={id} gap={4} align="end">
          <Badge color="red" leftSection={<Snowflake size={12} />}>
            {t("support.frozen")}
          </Badge>
          <small className="dimmed">
            {t(`review.directions.${direction}`)} · {t(`support.scopes.${scope}`)}
            {until_ms !== null && (
              <span className="sub-line">
                {t("review.until")} <Time ms={until_ms} />
              </span>
            )}
          </small>
          {scope !== "token" && action("unfreeze", scope === "user" ? wallet.owner : wallet.id, id)}
        </Stack>
      ))}
      {action("freeze", wallet.id)}
    </Stack>
  );
}

function Wallets({ user }: { user: ledger.UserId }) {
  const t = useT();
  const amount = (name: "booked" | "reserved" | "available", wide?: boolean): Column<Holding> => ({
    header: t(`support.${name}`),
    cell: ({ wallet, balance }) =>
      name === "available" && balance?.category?.normal_side === "debit"
        ? t("support.needsNoFunds")
        : balance && <BalanceAmount units={balance[`${name}_minor`]} wallet={wallet.id} token={balance.token} />,
    align: "end",
    wide,
  });
  const identity = ({ wallet }: Holding) => (
    <>
      <Id value={wallet.id} /> {wallet.closed && <Badge color="gray">{t("support.closed")}</Badge>}
      <small className="dimmed sub-line">
        <SafeText>{wallet.label?.external_id}</SafeText>
      </small>
    </>
  );
  const [booked, reserved, available] = [amount("booked", true), amount("reserved", true), amount("available", true)];
  // A phone has no room for three more columns.
  const summary = (it: Holding) => (
    <>
      {identity(it)}
      {it.balance && (
        <div className="narrow-only">
          <Facts items={[booked, reserved, available].map(({ header, cell }) => [header, cell(it)])} />
        </div>
      )}
    </>
  );
  return (
    <Panel title={t("support.wallets")} flush>
      <PagedTable<Holding>
        label={t("support.wallets")}
        queryKey={["support-wallets", user]}
        load={(kanjo, cursor, options) => loadHoldings(kanjo, user, cursor, options)}
        columns={[
          { header: t("review.wallet"), cell: summary },
          {
            header: t("token"),
            cell: ({ balance }) => (balance ? <TokenSymbol token={balance.token} /> : "—"),
            wide: true,
          },
          booked,
          reserved,
          available,
          {
            header: t("support.freezes"),
            cell: ({ wallet, balance }) => balance && <Freezes {...{ wallet, balance }} />,
            align: "end",
          },
        ]}
        rowKey={({ wallet, balance }) => `${wallet.id} ${balance?.token}`}
        empty={t("support.noWallets")}
      />
    </Panel>
  );
}

function Profile({ user: { id, label, suspension, wallets } }: { user: ledger.UserView }) {
  const [t, [wallet]] = [useT(), wallets];
  const payee = useLedger(["payee-name", wallet], (kanjo, options) => kanjo.payeeName(wallet!, options), {
    enabled: !!wallet,
  });
  const name = (
    <Loaded query={payee} lines={1}>
      {({ status, name }) => (status === "attested" ? <SafeText>{name}</SafeText> : t(`support.names.${status}`))}
    </Loaded>
  );
  return (
    <Panel>
      <Facts
        items={[
          [t("review.user"), <Id value={id} full />],
          wallet && [t("support.registeredName"), name],
          label?.metadata.name && [t("support.labelName"), <SafeText>{label.metadata.name}</SafeText>],
          label?.external_id && [t("support.externalId"), <SafeText>{label.external_id}</SafeText>],
          label && [t("support.namespace"), <Account id={label.namespace} />],
          suspension && [t("status"), <Badge color="red">{t("support.suspended")}</Badge>],
        ]}
      />
    </Panel>
  );
}

function Customer({ id }: { id: string }) {
  const [{ chain }, isWallet] = [useKanjo(), id.startsWith("kjw1")];
  const query = useLedger(["support-customer", id], async (kanjo, options) =>
    kanjo.user(isWallet ? (await kanjo.wallet(id, options)).owner : id, options),
  );
  return (
    <Loaded query={query}>
      {(user) => {
        // The list of payments starts with the wallet that was asked for, or else with number 0.
        const first = isWallet ? [id] : user.wallets.filter((it) => it === walletId(chain, user.id));
        const wallets = [...new Set([...first, ...user.wallets])];
        return (
          <>
            <Profile user={user} />
            <Wallets user={user.id} />
            {wallets.length > 0 && <Payments wallets={wallets} />}
          </>
        );
      }}
    </Loaded>
  );
}

export function CustomerPage() {
  const [t, { id = "" }] = [useT(), useParams()];
  return (
    <ScopedPage scope="read-all" title={t("support.customer")} description={t("support.reported")}>
      <Customer key={id} id={id} />
    </ScopedPage>
  );
}
