/** The operator console: its navigation and routes. */

import "./console.css";

import { Connected } from "@/app/Connected";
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
import { useT } from "./messages";
import { NettingPage, NettingsPage } from "./NettingPage";
import { CustomerPage } from "./support/CustomerPage";
import { PaymentPage } from "./support/PaymentPage";
import { SupportPage } from "./support/SearchPage";
import { ZonesPage } from "./ZonesPage";

// The editor is larger than all other pages together.
const SqlPage = lazy(() => import("./sql/SqlPage"));

export default function Console() {
  const t = useT();
  const navigation = [
    { to: "/console", label: t("cluster.title"), icon: Network },
    { to: "/console/support", label: t("support.title"), icon: Headset },
    { to: "/console/approvals", label: t("inbox.title"), icon: Stamp },
    { to: "/console/zones", label: t("zones.title"), icon: ArrowLeftRight },
    { to: "/console/interbank", label: t("interbank.title"), icon: Landmark },
    { to: "/console/netting", label: t("netting.title"), icon: GitMerge },
    { to: "/console/bridges", label: t("bridges.title"), icon: Cable },
    { to: "/console/books", label: t("books.title"), icon: BookOpen },
    { to: "/console/trial-balance", label: t("trial.title"), icon: Scale },
    { to: "/console/sql", label: t("sql.title"), icon: SquareTerminal },
    { to: "/console/keys", label: t("keys.title"), icon: KeyRound },
    { to: "/console/audit", label: t("audit.title"), icon: ScrollText },
  ];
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
              <Route index element={<ClusterPage />} />
              <Route path="support" element={<SupportPage />} />
              <Route path="support/customers/:id" element={<CustomerPage />} />
              <Route path="support/payments/:id" element={<PaymentPage />} />
              <Route path="approvals" element={<InboxPage />} />
              <Route path="approvals/new" element={<ProposalPage />} />
              <Route path="approvals/:id" element={<ActionPage />} />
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
