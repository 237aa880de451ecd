/** The owner's side of recovery: appointing guardians, and the veto. */

import { KanjoError, keysOf, type ledger } from "@kanjo/sdk";
import { ActionIcon, Button, Group, NativeSelect, Stack, Text } from "@mantine/core";
import { User, Users, X } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Link, useNavigate } from "react-router";
import { formatDuration, shorten } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { Empty, Loaded } from "@/components/states";
import { Time } from "@/components/values";
import {
  type GuardianChange,
  type Recovery,
  useChange,
  useGuardianChanges,
  useGuardians,
  useOwner,
  useRecoveries,
} from "./account";
import { parseUser } from "./links";
import { FullId, KeyCode, PasskeyButton, Problem, Screen, useT } from "./parts";
import { Scanner } from "./Scanner";

const GUARDIANS_MAX = 16;
const DAY_MS = 86_400_000;
const DELAYS_MS = [60_000, DAY_MS, 3 * DAY_MS, 7 * DAY_MS, 30 * DAY_MS];

/** An open recovery, with the button that rejects it. */
export function RecoveryCard({ recovery, children }: { recovery: Recovery; children?: ReactNode }) {
  const [t, rejection, { id, action, approved_by, status }] = [useT(), useChange(), recovery];
  const isOwn = action.user === useOwner().user;
  return (
    <Stack component="section" className="card recovery" gap="sm">
      <h2>{t(isOwn ? "home.recovery" : "recovery.open")}</h2>
      <dl className="terms">
        <dt>{t("recovery.key")}</dt>
        <dd>
          {keysOf(action.access).map((key) => (
            <KeyCode key={key} value={key} />
          ))}
        </dd>
        <dt>{t("recovery.approvedBy")}</dt>
        <dd>
          {approved_by.map((user) => (
            <div key={user} className="mono">
              {shorten(user)}
            </div>
          ))}
        </dd>
        <dt>{t(typeof status === "object" ? "recovery.effective" : "recovery.status")}</dt>
        <dd>{typeof status === "object" ? <Time ms={status.waiting} style="dateTime" /> : t("recovery.needsMore")}</dd>
      </dl>
      {children}
      <Problem error={rejection.error} />
      <PasskeyButton
        color="red"
        variant={isOwn ? "filled" : "light"}
        loading={rejection.isPending}
        onClick={() => rejection.mutate((it) => it.add({ type: "reject_action", action: id }))}
      >
        {t(isOwn ? "recovery.veto" : "recovery.reject")}
      </PasskeyButton>
    </Stack>
  );
}

function Holders({ users, onRemove }: { users: ledger.UserId[]; onRemove?: (user: ledger.UserId) => void }) {
  const t = useT();
  return (
    <ul className="card rows">
      {users.map((user) => (
        <li key={user} className="row">
          <span className="badge">
            <User size={19} />
          </span>
          <span className="grow">
            <FullId value={user} />
          </span>
          {onRemove && (
            <ActionIcon
              variant="subtle"
              color="gray"
              size={36}
              aria-label={t("guardians.drop", { id: shorten(user) })}
              onClick={() => onRemove(user)}
            >
              <X size={18} />
            </ActionIcon>
          )}
        </li>
      ))}
    </ul>
  );
}

function ChangeCard({ change: { id, action, expires_ms } }: { change: GuardianChange }) {
  const [t, rejection] = [useT(), useChange()];
  const isOwn = action.user === useOwner().user;
  return (
    <Stack component="section" className="card recovery" gap="sm">
      <h2>{t("guardians.changing")}</h2>
      <Text size="sm">{t(isOwn ? "guardians.ownChangeHint" : "guardians.changeHint")}</Text>
      <dl className="terms">
        <dt>{t("guardians.next")}</dt>
        <dd>
          {action.grant.holders.length === 0 && t("guardians.nobody")}
          {action.grant.holders.map((user) => (
            <div key={user} className="mono">
              {shorten(user)}
            </div>
          ))}
        </dd>
        <dt>{t("guardians.effective")}</dt>
        <dd>
          <Time ms={expires_ms} style="dateTime" />
        </dd>
      </dl>
      <Problem error={rejection.error} />
      <PasskeyButton
        color="red"
        variant="light"
        loading={rejection.isPending}
        onClick={() => rejection.mutate((it) => it.add({ type: "reject_action", action: id }))}
      >
        {t("guardians.veto")}
      </PasskeyButton>
    </Stack>
  );
}

/** The changes of a user's guardians that are waiting, which the user and each guardian can stop. */
export function GuardianChanges({ user }: { user: ledger.UserId }) {
  return (
    <Loaded query={useGuardianChanges(user)} lines={0}>
      {(all) => all.map((it) => <ChangeCard key={it.id} change={it} />)}
    </Loaded>
  );
}

export function Guardians() {
  const [t, language, { user }] = [useT(), useLanguage(), useOwner()];
  const [guardians, recoveries] = [useGuardians(user), useRecoveries(user)];
  return (
    <Screen title={t("guardians.title")} back="/wallet/settings">
      <Loaded query={recoveries} lines={0}>
        {(all) => all.map((it) => <RecoveryCard key={it.id} recovery={it} />)}
      </Loaded>
      <GuardianChanges user={user} />
      <Text>{t("guardians.explanation")}</Text>
      <Loaded query={guardians}>
        {(role) => (
          <>
            {role ? (
              <Holders users={role.holders} />
            ) : (
              <div className="card">
                <Empty icon={Users} title={t("guardians.none")} />
              </div>
            )}
            {role && (
              <Text size="sm">
                {t("guardians.rule", {
                  threshold: role.threshold,
                  total: role.holders.length,
                  delay: formatDuration(role.delay_ms, language),
                })}
              </Text>
            )}
            <Button
              component={Link}
              to="/wallet/settings/guardians/appoint"
              size="lg"
              variant={role ? "default" : "filled"}
            >
              {t(role ? "guardians.change" : "guardians.appoint")}
            </Button>
          </>
        )}
      </Loaded>
    </Screen>
  );
}

function Appointment({ current }: { current: ledger.AuthorityRecord | null }) {
  const [t, language, { user }, navigate] = [useT(), useLanguage(), useOwner(), useNavigate()];
  const [guardians, setGuardians] = useState(current?.holders ?? []);
  const [chosen, setChosen] = useState(current?.threshold);
  const [delayMs, setDelayMs] = useState(current?.delay_ms ?? 3 * DAY_MS);
  const appointment = useChange(() => void navigate("/wallet/settings/guardians", { replace: true }));
  const threshold = Math.min(chosen ?? Math.floor(guardians.length / 2) + 1, guardians.length);
  const delays = [...new Set([...DELAYS_MS, delayMs])].map((ms) => ({
    value: `${ms}`,
    label: formatDuration(ms, language),
  }));

  function add(text: string) {
    const guardian = parseUser(text.trim());
    if (guardian === user) throw new KanjoError("own_guardian", "You cannot be your own guardian.");
    setGuardians([...new Set([...guardians, guardian])]);
  }

  return (
    <>
      <Text>{t("guardians.scan")}</Text>
      {guardians.length < GUARDIANS_MAX && <Scanner label={t("guardians.paste")} onText={add} />}
      {guardians.length > 0 && (
        <>
          <Holders users={guardians} onRemove={(gone) => setGuardians(guardians.filter((it) => it !== gone))} />
          <Group grow align="end" gap="sm">
            <NativeSelect
              size="md"
              label={t("guardians.threshold")}
              data={guardians.map((_, index) => `${index + 1}`)}
              value={threshold}
              onChange={(event) => setChosen(Number(event.target.value))}
            />
            <NativeSelect
              size="md"
              label={t("guardians.delay")}
              data={delays}
              value={delayMs}
              onChange={(event) => setDelayMs(Number(event.target.value))}
            />
          </Group>
          <Text size="sm" c="dimmed">
            {t("guardians.warning")}
          </Text>
          <Problem error={appointment.error} />
          <PasskeyButton
            loading={appointment.isPending}
            onClick={() => appointment.mutate((it) => it.setGuardians({ guardians, threshold, delayMs }))}
          >
            {t("guardians.confirm")}
          </PasskeyButton>
        </>
      )}
    </>
  );
}

export function AppointGuardians() {
  const [t, guardians] = [useT(), useGuardians(useOwner().user)];
  return (
    <Screen title={t("guardians.appoint")} back="/wallet/settings/guardians">
      <Loaded query={guardians}>{(current) => <Appointment current={current} />}</Loaded>
    </Screen>
  );
}
