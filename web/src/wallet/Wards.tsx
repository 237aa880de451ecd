/** The guardian's side of recovery: proposing, approving and finishing it. */

import { keysOf, type ledger } from "@kanjo/sdk";
import { Alert, Button, Text } from "@mantine/core";
import { useInterval } from "@mantine/hooks";
import { Check, User, Users } from "lucide-react";
import { useState } from "react";
import { useParams } from "react-router";
import { shorten } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Empty, Loaded } from "@/components/states";
import { listAll, proveGuardians, type Recovery, useChange, useOwner, useRecoveries, wardOf } from "./account";
import { Consent, Pairing } from "./Devices";
import { GuardianChanges, RecoveryCard } from "./Guardians";
import { parseUser } from "./links";
import { FullId, LinkRow, PasskeyButton, Problem, QrCode, Screen, useT } from "./parts";

/** The time that the other guardians have to approve. */
const PROPOSAL_LIFETIME_MS = 7 * 86_400_000;

export function Wards() {
  const [t, { user }] = [useT(), useOwner()];
  const wards = useLedger(
    ["phone", "wards", user],
    async (kanjo, options) => {
      const roles = await listAll(kanjo, "authorities", user, options);
      return roles.flatMap((it) => (it.table === "authority" && it.holders.includes(user) && wardOf(it)) || []);
    },
    { live: true },
  );
  return (
    <Screen title={t("wards.title")} back="/wallet/settings">
      <div className="card">
        <Loaded query={wards}>
          {(all) =>
            all.length === 0 ? (
              <Empty icon={Users} title={t("wards.none")} />
            ) : (
              all.map((ward) => (
                <LinkRow
                  key={ward}
                  to={`/wallet/settings/wards/${ward}`}
                  icon={User}
                  title={<span className="mono">{shorten(ward)}</span>}
                />
              ))
            )
          }
        </Loaded>
      </div>
      <h2>{t("wards.yourId")}</h2>
      <Text size="sm">{t("wards.yourIdHint")}</Text>
      <div className="card centered">
        <QrCode text={user} label={t("wards.yourId")} />
        <FullId value={user} />
      </div>
    </Screen>
  );
}

function Decision({ recovery, onFinished }: { recovery: Recovery; onFinished: () => void }) {
  const [t, { user }, { id, status, action, approved_by }] = [useT(), useOwner(), recovery];
  const [approval, finish] = [useChange(), useChange(onFinished)];
  const [now, setNow] = useState(Date.now);
  useInterval(() => setNow(Date.now()), 1000, { autoInvoke: true });
  return (
    <RecoveryCard recovery={recovery}>
      {typeof status === "object" ? (
        <>
          <Text size="sm">{t("recovery.finishHint")}</Text>
          <Problem error={finish.error} />
          <PasskeyButton
            disabled={now < status.waiting}
            loading={finish.isPending}
            onClick={() => finish.mutate((it) => it.add({ type: "finish_action", action: id }))}
          >
            {t("recovery.finish")}
          </PasskeyButton>
        </>
      ) : (
        !approved_by.includes(user) && (
          <Consent
            keys={keysOf(action.access)}
            warning={t("recovery.warning")}
            action={t("recovery.approve")}
            submission={approval}
            onConfirm={() => approval.mutate((it) => it.add({ type: "approve_action", action: id }))}
          />
        )
      )}
    </RecoveryCard>
  );
}

function Proposal({ ward, onDone }: { ward: ledger.UserId; onDone: () => void }) {
  const [t, proposal] = [useT(), useChange(onDone)];
  const [key, setKey] = useState<ledger.PublicKey>();
  if (!key) return <Pairing user={ward} onKey={setKey} />;
  const action = { type: "recover", user: ward, access: { single: key } } as const;
  const request = () => ({ action, reason: { code: "LOST_DEVICE" }, expires_ms: Date.now() + PROPOSAL_LIFETIME_MS });
  return (
    <Consent
      keys={[key]}
      warning={t("recovery.warning")}
      action={t("recovery.propose")}
      submission={proposal}
      onConfirm={() => proposal.mutate((it) => it.add({ type: "action", request: request() }))}
    />
  );
}

function Recoveries({ ward }: { ward: ledger.UserId }) {
  const [t, recoveries] = [useT(), useRecoveries(ward)];
  const [step, setStep] = useState<"idle" | "proposing" | "finished">("idle");
  if (step === "proposing") return <Proposal ward={ward} onDone={() => setStep("idle")} />;
  return (
    <>
      {step === "finished" && (
        <Alert color="green" icon={<Check />}>
          {t("recovery.finished")}
        </Alert>
      )}
      <GuardianChanges user={ward} />
      <Loaded query={recoveries}>
        {(all) => (
          <>
            {all.map((it) => (
              <Decision key={it.id} recovery={it} onFinished={() => setStep("finished")} />
            ))}
            <Button
              size="lg"
              className="wrapping"
              variant={all.length > 0 ? "subtle" : "filled"}
              onClick={() => setStep("proposing")}
            >
              {t("recovery.start")}
            </Button>
          </>
        )}
      </Loaded>
    </>
  );
}

export function Ward() {
  const [t, { user }, ward] = [useT(), useOwner(), parseUser(useParams().user)];
  const role = useLedger(["phone", "ward", ward], (kanjo, options) => proveGuardians(kanjo, ward, options));
  return (
    <Screen title={t("recovery.title")} back="/wallet/settings/wards">
      <div className="card centered">
        <small>{t("recovery.account")}</small>
        <FullId value={ward} />
      </div>
      <Loaded query={role}>
        {(it) => (it?.holders.includes(user) ? <Recoveries ward={ward} /> : <Empty title={t("wards.none")} />)}
      </Loaded>
    </Screen>
  );
}
