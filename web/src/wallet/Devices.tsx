/** The user's keys. Any one of them signs, so adding one gives away the account. */

import { accessOf, KanjoError, keysOf, type ledger } from "@kanjo/sdk";
import { Alert, Badge, Button, Checkbox, Modal, Stack, Text } from "@mantine/core";
import { KeyRound, Plus, Smartphone, TriangleAlert } from "lucide-react";
import { useState } from "react";
import { Link, useNavigate } from "react-router";
import { useKanjo } from "@/app/connection";
import { useCommon } from "@/app/i18n";
import { useChange, useOwner } from "./account";
import { formatLink, parseLink } from "./links";
import { KeyCode, PasskeyButton, Problem, QrCode, Screen, useT } from "./parts";
import { Scanner } from "./Scanner";

const KEYS_MAX = 16;

/**
 * Replaces the keys with what `change` makes of the current ones. The ledger checks that they are
 * current, because a node can prove an old list too. If a key `isStolen`, also revokes whatever has
 * been authorised so far.
 */
function useKeyChange(onDone: () => void) {
  const [{ user }, submission] = [useOwner(), useChange(onDone)];
  const run = (change: (keys: ledger.PublicKey[]) => ledger.PublicKey[], isStolen = false) =>
    submission.mutate((builder, { access, version }) => {
      builder.require({ if: "user_is", user, version });
      const rotation = builder.add({ type: "rotate_keys", user, access: accessOf(change(keysOf(access))) });
      return isStolen ? rotation.add({ type: "revoke_authority", user }) : rotation;
    });
  return { ...submission, run };
}

export function Devices() {
  const [t, common, { access, session }] = [useT(), useCommon(), useOwner()];
  const [doomed, setDoomed] = useState<ledger.PublicKey | null>(null);
  const [isStolen, setStolen] = useState(false);
  const removal = useKeyChange(() => setDoomed(null));
  const keys = keysOf(access);
  return (
    <Screen title={t("devices.title")} back="/wallet/settings">
      <Text>{t("devices.explanation")}</Text>
      <ul className="card rows">
        {keys.map((key) => (
          <li key={key} className="row">
            <span className="badge">
              {key.startsWith("passkey:") ? <Smartphone size={19} /> : <KeyRound size={19} />}
            </span>
            <span className="grow">
              <KeyCode value={key} />
            </span>
            {key === session.passkey.publicKey ? (
              <Badge>{t("devices.this")}</Badge>
            ) : (
              <Button
                variant="light"
                color="red"
                size="xs"
                onClick={() => (removal.reset(), setStolen(false), setDoomed(key))}
              >
                {t("devices.remove")}
              </Button>
            )}
          </li>
        ))}
      </ul>
      {keys.length < KEYS_MAX && (
        <Button component={Link} to="/wallet/settings/devices/add" size="lg" leftSection={<Plus size={20} />}>
          {t("devices.add")}
        </Button>
      )}
      <Modal
        opened={!!doomed}
        onClose={() => setDoomed(null)}
        title={t("devices.removeTitle")}
        closeButtonProps={{ "aria-label": common("close") }}
      >
        <Stack>
          {doomed && <KeyCode value={doomed} />}
          <Text size="sm">{t("devices.removeHint")}</Text>
          <Checkbox
            label={t("devices.stolen")}
            description={t("devices.stolenHint")}
            checked={isStolen}
            onChange={(event) => setStolen(event.target.checked)}
          />
          <Problem error={removal.error} />
          <PasskeyButton
            color="red"
            loading={removal.isPending}
            onClick={() => removal.run((keys) => keys.filter((key) => key !== doomed), isStolen)}
          >
            {t("devices.removeConfirm")}
          </PasskeyButton>
        </Stack>
      </Modal>
    </Screen>
  );
}

/** Invites a new phone to make a passkey for `user`, and reads its answer. */
export function Pairing({ user, onKey }: { user: ledger.UserId; onKey: (key: ledger.PublicKey) => void }) {
  const [t, { chain }] = [useT(), useKanjo()];
  function read(text: string) {
    const answer = parseLink("key", chain, text);
    if (answer.user !== user) throw new KanjoError("other_user", "The code is for another account.");
    onKey(answer.key);
  }
  return (
    <>
      <h2>{t("devices.step1")}</h2>
      <div className="card centered">
        <QrCode text={formatLink("join", chain, { user })} label={t("devices.invitation")} />
      </div>
      <h2>{t("devices.step2")}</h2>
      <Scanner label={t("devices.paste")} onText={read} />
    </>
  );
}

interface ConsentProps {
  keys: ledger.PublicKey[];
  warning: string;
  action: string;
  submission: { error: unknown; isPending: boolean };
  onConfirm: () => void;
}

/** Has the user compare the codes of keys before giving them an account. */
export function Consent({ keys, warning, action, submission, onConfirm }: ConsentProps) {
  const t = useT();
  const [isCompared, setCompared] = useState(false);
  return (
    <>
      <div className="card centered">
        <small>{t("devices.code")}</small>
        {keys.map((key) => (
          <KeyCode key={key} value={key} />
        ))}
      </div>
      <Alert color="yellow" role="note" icon={<TriangleAlert />}>
        {warning}
      </Alert>
      <Checkbox
        size="md"
        label={t("devices.compared")}
        checked={isCompared}
        onChange={(event) => setCompared(event.target.checked)}
      />
      <Problem error={submission.error} />
      <PasskeyButton disabled={!isCompared} loading={submission.isPending} onClick={onConfirm}>
        {action}
      </PasskeyButton>
    </>
  );
}

export function AddDevice() {
  const [t, { user }, navigate] = [useT(), useOwner(), useNavigate()];
  const [key, setKey] = useState<ledger.PublicKey>();
  const addition = useKeyChange(() => void navigate("/wallet/settings/devices", { replace: true }));
  return (
    <Screen title={t("devices.add")} back="/wallet/settings/devices">
      {key ? (
        <Consent
          keys={[key]}
          warning={t("devices.warning")}
          action={t("devices.addConfirm")}
          submission={addition}
          onConfirm={() => addition.run((keys) => [...keys, key])}
        />
      ) : (
        <Pairing user={user} onKey={setKey} />
      )}
    </Screen>
  );
}

/** A link to a key only ever leads here, so that one cannot pass for a request for a payment. */
export function StrayKey() {
  const t = useT();
  return (
    <Screen title={t("devices.title")} back="/wallet">
      <Alert color="yellow" icon={<TriangleAlert />}>
        {t("devices.stray")}
      </Alert>
    </Screen>
  );
}
