/** The explorer: read-only pages for everything in the ledger. */

import "./explorer.css";

import { Connected } from "@/app/Connected";
import { Shell } from "@/app/Shell";
import { Empty, Page } from "@/components";
import {
  Blocks as BlocksIcon,
  Cable,
  Coins,
  FileCheck2,
  FileCode2,
  LayoutDashboard,
  SearchX,
  UsersRound,
  WalletCards,
} from "lucide-react";
import { Link, Outlet, Route, Routes, useLocation } from "react-router";
import { useT } from "./i18n";
import { UserPage, UsersPage, WalletsPage } from "./pages/accounts";
import { BlockPage, BlocksPage } from "./pages/blocks";
import { BridgePage, BridgesPage } from "./pages/bridges";
import { AddressPage, ContractsPage } from "./pages/contracts";
import { OverviewPage } from "./pages/overview";
import { OrderPage, RecordPage } from "./pages/record";
import { SearchBox, SearchPage } from "./pages/search";
import { TokenPage, TokensPage } from "./pages/tokens";
import { TransactionPage } from "./pages/transaction";
import { VerifyPage } from "./pages/verify";
import { WalletPage } from "./pages/wallet";

function MissingPage() {
  const t = useT();
  return (
    <Page title={t("missing.title")}>
      <Empty icon={SearchX} title={t("missing.text")}>
        <Link to="/">{t("overview.title")}</Link>
      </Empty>
    </Page>
  );
}

export default function Explorer() {
  const [t, { pathname }] = [useT(), useLocation()];
  const navigation = [
    { to: "/", label: t("overview.title"), icon: LayoutDashboard },
    { to: "/blocks", label: t("blocks.title"), icon: BlocksIcon },
    { to: "/wallets", label: t("wallets.title"), icon: WalletCards },
    { to: "/users", label: t("users.title"), icon: UsersRound },
    { to: "/tokens", label: t("tokens.title"), icon: Coins },
    { to: "/contracts", label: t("contracts.title"), icon: FileCode2 },
    { to: "/bridges", label: t("bridges.title"), icon: Cable },
    { to: "/verify", label: t("verify.title"), icon: FileCheck2 },
  ];
  // The key keeps one item's choices, such as a page number, from carrying over to the next.
  const connected = (
    <Connected>
      <Outlet key={pathname} />
    </Connected>
  );
  return (
    <Shell navigation={navigation} toolbar={<SearchBox />}>
      <Routes>
        <Route element={connected}>
          <Route index element={<OverviewPage />} />
          <Route path="blocks" element={<BlocksPage />} />
          <Route path="blocks/:height" element={<BlockPage />} />
          <Route path="transactions/:id" element={<TransactionPage />} />
          <Route path="wallets" element={<WalletsPage />} />
          <Route path="wallets/:id" element={<WalletPage />} />
          <Route path="users" element={<UsersPage />} />
          <Route path="users/:id" element={<UserPage />} />
          <Route path="tokens" element={<TokensPage />} />
          <Route path="tokens/:id" element={<TokenPage />} />
          <Route path="contracts" element={<ContractsPage />} />
          <Route path="addresses/:id" element={<AddressPage />} />
          <Route path="bridges" element={<BridgesPage />} />
          <Route path="bridges/:id" element={<BridgePage />} />
          <Route path="records/:table/:key" element={<RecordPage />} />
          <Route path="orders/:id" element={<OrderPage />} />
          <Route path="search" element={<SearchPage />} />
        </Route>
        <Route path="verify" element={<VerifyPage />} />
        <Route path="*" element={<MissingPage />} />
      </Routes>
    </Shell>
  );
}
