/** The screens that stand between the viewer and the ledger: signing in, and a changed ledger. */

import { Alert, Button, Checkbox, Group, PasswordInput, Stack } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { ShieldAlert, WifiOff } from "lucide-react";
import { type ReactNode, useEffect, useRef, useState } from "react";
import { Facts, Page, Panel } from "../components/layout";
import { Empty, Loading, useErrorText } from "../components/states";
import { connect, KanjoContext, useConnection } from "./connection";
import { useCommon } from "./i18n";
import { refresh } from "./queries";
import { setApiKey, setPin, useSession } from "./session";

/** Asks for an API key, and keeps it if the node accepts it. */
export function SignInForm({ onDone }: { onDone?: () => void }) {
  const [t, errorText] = [useCommon(), useErrorText()];
  const [key, setKey] = useState("");
  const [isRemembered, setRemembered] = useState(false);
  const attempt = useMutation({
    mutationFn: () => connect(key.trim()),
    onSuccess() {
      setApiKey(key.trim(), isRemembered);
      onDone?.();
    },
  });
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        attempt.mutate();
      }}
    >
      <Stack>
        <PasswordInput
          label={t("signIn.key")}
          description={t("signIn.hint")}
          value={key}
          onChange={(event) => setKey(event.target.value)}
          error={attempt.error && errorText(attempt.error)}
          autoComplete="off"
          data-autofocus
        />
        <Checkbox
          label={t("signIn.remember")}
          checked={isRemembered}
          onChange={(event) => setRemembered(event.target.checked)}
        />
        <Button type="submit" loading={attempt.isPending} disabled={!key.trim()}>
          {t("signIn.title")}
        </Button>
      </Stack>
    </form>
  );
}

function SignIn() {
  const [t, { apiKey }] = [useCommon(), useSession()];
  return (
    <div className="gate">
      <Page title={t("signIn.title")} description={t(apiKey ? "signIn.refused" : "signIn.needed")}>
        <Panel>
          <SignInForm />
        </Panel>
        {apiKey && (
          <Button variant="subtle" onClick={() => setApiKey(null)}>
            {t("signIn.signOut")}
          </Button>
        )}
      </Page>
    </div>
  );
}

export function OtherLedger({ served }: { served: string }) {
  const [t, { pin }] = [useCommon(), useSession()];
  const [isUnderstood, setUnderstood] = useState(false);
  return (
    <div className="gate">
      <Page title={t("otherLedger.title")}>
        <Alert color="red" icon={<ShieldAlert />} title={t("otherLedger.warning")}>
          {t("otherLedger.explanation")}
        </Alert>
        <Panel>
          <Stack>
            <Facts
              items={[
                [t("otherLedger.pinned"), <span className="mono">{pin?.chain}</span>],
                [t("otherLedger.served"), <span className="mono bad">{served}</span>],
              ]}
            />
            <Checkbox
              label={t("otherLedger.expected")}
              checked={isUnderstood}
              onChange={(event) => setUnderstood(event.target.checked)}
            />
            <Group>
              <Button
                color="red"
                disabled={!isUnderstood}
                onClick={() => setPin({ chain: served, source: "first-use" })}
              >
                {t("otherLedger.accept")}
              </Button>
            </Group>
          </Stack>
        </Panel>
      </Page>
    </div>
  );
}

/** Renders its children once there is a client, and reads everything again after an outage. */
export function Connected({ children }: { children: ReactNode }) {
  const [t, connection] = [useCommon(), useConnection()];
  const previous = useRef(connection.state);
  useEffect(() => {
    if (previous.current === "offline" && connection.state === "online") void refresh();
    previous.current = connection.state;
  }, [connection.state]);

  if (connection.state === "connecting") return <Loading />;
  if (connection.state === "unauthenticated") return <SignIn />;
  if (connection.state === "other-ledger") return <OtherLedger served={connection.served} />;
  if (!connection.kanjo) return <Empty icon={WifiOff} title={t("errors.unreachable")} />;
  return <KanjoContext value={connection.kanjo}>{children}</KanjoContext>;
}

/** Says that the node is away or not ready. */
export function ConnectionBanner() {
  const [t, connection] = [useCommon(), useConnection()];
  const problem = connection.state === "online" && connection.status.not_ready;
  const text =
    connection.state === "offline" ? t("connection.lost") : problem && t("connection.notReady", { ...problem });
  return (
    <div role="status">
      {text && (
        <div className="banner">
          <WifiOff size={16} />
          {text}
        </div>
      )}
    </div>
  );
}
