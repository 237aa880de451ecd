/** The operator console: its navigation and routes. */

import "./console.css";

import { Connected } from "@/app/Connected";
import { useStatus } from "@/app/connection";
import { Shell } from "@/app/Shell";
import { Empty, Loading, Page } from "@/components";
import {
  ArrowLeftRight,
  BookOpen,
  Cable,
  GitMerge,
  Headset,
  KeyRound,
  Landmark,
  Network,
  Scale,
  ScrollText,
  SquareTerminal,
  Stamp,
  Waypoints,
  Webhook,
} from "lucide-react";
import { lazy, Suspense } from "react";
import { Route, Routes } from "react-router";
import { ApiKeysPage } from "./ApiKeysPage";
import { ActionPage } from "./approvals/ActionPage";
import { InboxPage } from "./approvals/InboxPage";
import { OfficerProvider } from "./approvals/Officer";
import { ProposalPage } from "./approvals/ProposalPage";
import { AuditPage } from "./AuditPage";
import { BooksPage } from "./books/BooksPage";
import { TrialBalancePage } from "./books/TrialBalancePage";
import { BridgesPage } from "./BridgesPage";
import { ClusterPage } from "./cluster/ClusterPage";
import { InterbankPage } from "./InterbankPage";
import { LedgersPage } from "./LedgersPage";
import { useManagerUrl } from "./manager";
import { useT } from "./messages";
import { NettingPage, NettingsPage } from "./NettingPage";
import { CustomerPage } from "./support/CustomerPage";
import { PaymentPage } from "./support/PaymentPage";
import { SupportPage } from "./support/SearchPage";
import { WebhooksPage } from "./WebhooksPage";
import { ZonesPage } from "./ZonesPage";

// The editor is larger than all other pages together.
const SqlPage = lazy(() => import("./sql/SqlPage"));

export default function Console() {
  const [t, rows, hasManager] = [useT(), useStatus()?.rows.auxiliary, !!useManagerUrl().data];
  // A page without a tab still opens at its address, where its feature can be set up.
  const has = (table: string) => !!rows?.[table];
  const navigation = [
    { to: "/console", label: t("support.payments"), icon: Headset },
    { to: "/console/approvals", label: t("inbox.title"), icon: Stamp },
    hasManager && { to: "/console/webhooks", label: t("webhooks.title"), icon: Webhook },
    has("channels") && { to: "/console/ledgers", label: t("channels.title"), icon: Waypoints },
    has("zone_clients") && { to: "/console/zones", label: t("zones.title"), icon: ArrowLeftRight },
    has("interbank_agreements") && { to: "/console/interbank", label: t("interbank.title"), icon: Landmark },
    has("nettings") && { to: "/console/netting", label: t("netting.title"), icon: GitMerge },
    has("bridges") && { to: "/console/bridges", label: t("bridges.title"), icon: Cable },
    has("books") && { to: "/console/books", label: t("books.title"), icon: BookOpen },
    { to: "/console/trial-balance", label: t("trial.title"), icon: Scale },
    { to: "/console/sql", label: t("sql.title"), icon: SquareTerminal },
    { to: "/console/cluster", label: t("cluster.title"), icon: Network },
    { to: "/console/keys", label: t("keys.title"), icon: KeyRound },
    { to: "/console/audit", label: t("audit.title"), icon: ScrollText },
  ].filter((it) => !!it);
  const missing = (
    <Page title={t("missing.title")}>
      <Empty title={t("missing.text")} />
    </Page>
  );
  return (
    <OfficerProvider>
      <Shell navigation={navigation}>
        <Connected>
          <Suspense fallback={<Loading />}>
            <Routes>
              <Route index element={<SupportPage />} />
              <Route path="cluster" element={<ClusterPage />} />
              <Route path="webhooks" element={<WebhooksPage />} />
              <Route path="support/customers/:id" element={<CustomerPage />} />
              <Route path="support/payments/:id" element={<PaymentPage />} />
              <Route path="approvals" element={<InboxPage />} />
              <Route path="approvals/new" element={<ProposalPage />} />
              <Route path="approvals/:id" element={<ActionPage />} />
              <Route path="ledgers" element={<LedgersPage />} />
              <Route path="zones" element={<ZonesPage />} />
              <Route path="netting" element={<NettingsPage />} />
              <Route path="netting/:id" element={<NettingPage />} />
              <Route path="bridges" element={<BridgesPage />} />
              <Route path="interbank" element={<InterbankPage />} />
              <Route path="books" element={<BooksPage />} />
              <Route path="trial-balance" element={<TrialBalancePage />} />
              <Route path="sql" element={<SqlPage />} />
              <Route path="keys" element={<ApiKeysPage />} />
              <Route path="audit" element={<AuditPage />} />
              <Route path="*" element={missing} />
            </Routes>
          </Suspense>
        </Connected>
      </Shell>
    </OfficerProvider>
  );
}
