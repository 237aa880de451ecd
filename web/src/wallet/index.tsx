/**
 * The phone wallet. It holds no API key and no signing secret: a passkey signs each transaction,
 * and one more assertion is the session with which it reads. The session lives only in memory.
 */

import "./wallet.css";

import { ApiError, chainId, KanjoError, SignIn, walletId } from "@kanjo/sdk";
import { useQuery } from "@tanstack/react-query";
import { ArrowDownLeft, House, KeyRound, ScanLine, Settings2, WifiOff } from "lucide-react";
import { useEffect, useState } from "react";
import { Navigate, NavLink, Route, Routes, useLocation } from "react-router";
import { OtherLedger } from "@/app/Connected";
import { KanjoContext } from "@/app/connection";
import { useCommon } from "@/app/i18n";
import { queryClient } from "@/app/queries";
import { pinOf, setPin, useSession } from "@/app/session";
import { isForged } from "@/components/ProofMark";
import { Empty, ErrorBoundary, Loading } from "@/components/states";
import { OwnerContext, proveUser } from "./account";
import { AddDevice, Devices, StrayKey } from "./Devices";
import { Entrance, Join, type SignedIn } from "./Entrance";
import { AppointGuardians, Guardians } from "./Guardians";
import { Home, Passbook } from "./Home";
import { Problem, Screen, useT } from "./parts";
import { Pay } from "./Pay";
import { Payment } from "./Payment";
import { Receipt } from "./Receipt";
import { Request } from "./Request";
import { Settings } from "./Settings";
import { SignedRequest } from "./SignedRequest";
import { Ward, Wards } from "./Wards";

const POLL_MS = 3000;

if (import.meta.env.PROD) navigator.serviceWorker?.register("/sw.js").catch(() => {});

/** Returns a key that changes with each navigation. The router's own misses those to outside links. */
function useVisit(): string {
  const { key, pathname, search } = useLocation();
  return key + pathname + search;
}

function Tabs() {
  const t = useT();
  const tabs = [
    ["/wallet", House, t("home.title")],
    ["/wallet/pay", ScanLine, t("pay.title")],
    ["/wallet/request", ArrowDownLeft, t("request.title")],
    ["/wallet/settings", Settings2, t("settings.title")],
  ] as const;
  return (
    <nav className="tabs" aria-label={t("title")}>
      {tabs.map(([to, Icon, label]) => (
        <NavLink key={to} to={to} end={to === "/wallet"} className="tab">
          <Icon size={22} />
          {label}
        </NavLink>
      ))}
    </nav>
  );
}

function Account({ signedIn, onEnd }: { signedIn: SignedIn; onEnd: (reason: KanjoError | null) => void }) {
  const [common, key, { session }] = [useCommon(), useVisit(), signedIn];
  const { kanjo, user } = session;
  const { data: access, error } = useQuery({
    queryKey: ["ledger", "phone", "access", user],
    queryFn: async () => (await proveUser(session)).access,
    initialData: signedIn.access,
    refetchInterval: POLL_MS,
    // The node behind a gateway that answers may lag.
    retry: 1,
  });
  const hasEnded = error instanceof KanjoError && error.code === "session_ended";
  useEffect(() => void (hasEnded && onEnd(error)), [hasEnded, error, onEnd]);
  const isAway = error && !hasEnded && !isForged(error);
  return (
    <KanjoContext value={kanjo}>
      <OwnerContext value={{ session, user, wallet: walletId(kanjo.chain, user), access, lock: () => onEnd(null) }}>
        <main>
          <div role="status">
            {isAway && (
              <div className="banner">
                <WifiOff size={16} /> {common("connection.lost")}
              </div>
            )}
          </div>
          {isForged(error) && <Problem error={error} />}
          <ErrorBoundary resetKey={key}>
            <Routes>
              <Route index element={<Home />} />
              <Route path="passbook/:token" element={<Passbook />} />
              <Route path="pay" element={<Pay key={key} />} />
              <Route path="payment" element={<Payment />} />
              <Route path="request" element={<Request />} />
              <Route path="request/:id" element={<SignedRequest key={key} />} />
              <Route path="receipts/:id" element={<Receipt />} />
              <Route path="key" element={<StrayKey />} />
              <Route path="settings" element={<Settings />} />
              <Route path="settings/devices" element={<Devices />} />
              <Route path="settings/devices/add" element={<AddDevice />} />
              <Route path="settings/guardians" element={<Guardians />} />
              <Route path="settings/guardians/appoint" element={<AppointGuardians />} />
              <Route path="settings/wards" element={<Wards />} />
              <Route path="settings/wards/:user" element={<Ward key={key} />} />
              <Route path="*" element={<Navigate to="/wallet" replace />} />
            </Routes>
          </ErrorBoundary>
        </main>
        <Tabs />
      </OwnerContext>
    </KanjoContext>
  );
}

function Sessions({ signIn }: { signIn: SignIn }) {
  const [signedIn, setSignedIn] = useState<SignedIn | null>(null);
  const [reason, setReason] = useState<KanjoError | null>(null);
  const key = useVisit();
  function end(why: KanjoError | null) {
    setSignedIn(null);
    setReason(why);
  }
  // What a session has read must not outlive it.
  useEffect(() => {
    if (!signedIn) queryClient.removeQueries({ predicate: ({ queryKey }) => queryKey.includes("phone") });
  }, [signedIn]);
  if (signedIn) return <Account signedIn={signedIn} onEnd={end} />;
  return (
    <main>
      <Routes>
        <Route path="join" element={<Join key={key} signIn={signIn} onDone={setSignedIn} />} />
        <Route path="*" element={<Entrance signIn={signIn} onDone={setSignedIn} reason={reason} />} />
      </Routes>
    </main>
  );
}

/** Connects, and goes on only if the node serves the pinned ledger. */
function Connection() {
  const [t, common, { pin }] = [useT(), useCommon(), useSession()];
  const isClosed = (error: unknown) => error instanceof ApiError && error.status === 401;
  const {
    data: signIn,
    error,
    errorUpdateCount,
  } = useQuery({
    queryKey: ["sign-in"],
    queryFn: () => SignIn.connect({ nodes: [location.origin] }),
    staleTime: Infinity,
    refetchInterval: ({ state }) => state.status === "error" && !isClosed(state.error) && POLL_MS,
  });
  const served = signIn && chainId(signIn.genesis);
  useEffect(() => {
    if (signIn && !pin?.genesis && (!pin || pin.chain === served))
      setPin(pinOf(signIn.genesis, pin?.source ?? "first-use"));
  }, [signIn, served, pin]);

  if (signIn && pin?.chain === served) return <Sessions key={served} signIn={signIn} />;
  if (served && pin)
    return (
      <main>
        <OtherLedger served={served} />
      </main>
    );
  return (
    <main>
      <Screen title={t("title")}>
        {isClosed(error) ? (
          <Empty icon={KeyRound} title={t("entrance.closed")}>
            {t("entrance.closedHint")}
          </Empty>
        ) : errorUpdateCount > 0 ? (
          <Empty icon={WifiOff} title={common("errors.unreachable")} />
        ) : (
          <Loading />
        )}
      </Screen>
    </main>
  );
}

export default function Wallet() {
  return (
    <div className="wallet">
      <Connection />
    </div>
  );
}
