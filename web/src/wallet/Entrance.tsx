/** The screens before a session: creating an account, signing in, and joining as a new device. */

import { ApiError, chainId, KanjoError, type ledger, Passkey, type Session, type SignIn, userId } from "@kanjo/sdk";
import { Alert, Anchor, Button, Code, Group, Loader, Stack, Text } from "@mantine/core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { Fingerprint, ShieldCheck, Users } from "lucide-react";
import { useEffect, useState } from "react";
import { Link, useLocation, useNavigate } from "react-router";
import { reveal, shorten } from "@/app/format";
import { setLanguage, useLanguage } from "@/app/i18n";
import { isForged } from "@/components/ProofMark";
import { SafeText } from "@/components/values";
import { formatLink, parseLink, parseUser } from "./links";
import { FullId, KeyCode, PasskeyButton, Problem, QrCode, Screen, useT } from "./parts";
import { Scanner } from "./Scanner";
import { type Device, readDevice, writeDevice } from "./storage";

export interface SignedIn {
  session: Session;
  access: ledger.Access;
}

interface Props {
  signIn: SignIn;
  onDone: (signedIn: SignedIn) => void;
}

const POLL_MS = 1500;

/** Creates a passkey, and remembers it at once, so that an interrupted step can be resumed. */
async function createDevice({ genesis }: SignIn, user?: ledger.UserId): Promise<Device> {
  const [chain, suffix] = [chainId(genesis), user ? shorten(user) : new Date().toLocaleString("sv").slice(0, 16)];
  const passkey = await Passkey.create({ name: `${reveal(genesis.name).slice(0, 32)} ${suffix}`, user });
  const device: Device = user
    ? { passkey, user, awaits: "join" }
    : { passkey, user: userId(chain, { single: passkey.publicKey }), awaits: "sign-up" };
  writeDevice(chain, device);
  return device;
}

/** Finishes once the session's passkey is a key of its user. Returns the error of a false answer. */
function useAdmission(session: Session | undefined, onDone: Props["onDone"]) {
  const { data: access, error } = useQuery({
    queryKey: ["admission", session?.user, session?.passkey.publicKey],
    queryFn: () => session!.access(),
    enabled: !!session,
    refetchInterval: POLL_MS,
    staleTime: 0,
    gcTime: 0,
  });
  useEffect(() => {
    if (!session || !access) return;
    writeDevice(session.kanjo.chain, { passkey: session.passkey, user: session.user });
    onDone({ session, access });
  }, [session, access, onDone]);
  return isForged(error) ? error : null;
}

function Waiting({ children }: { children: string }) {
  return (
    <Group role="status" justify="center" gap="sm" wrap="nowrap">
      <Loader size="xs" />
      <Text size="sm" c="dimmed">
        {children}
      </Text>
    </Group>
  );
}

/** Passkeys belong to a host name, so they do not work at an address. */
function AddressHint() {
  const t = useT();
  if (isSecureContext && !/^[\d.]+$|:/.test(location.hostname)) return null;
  const local = /^127\.|^\[::1\]$/.test(location.hostname) && location.href.replace(location.hostname, "localhost");
  return (
    <Alert color="yellow">
      {t("errors.passkey_unsupported")}{" "}
      {local && (
        <Anchor href={local} underline="always" size="sm">
          {t("entrance.useLocalhost")}
        </Anchor>
      )}
    </Alert>
  );
}

function Introduction({ ledgerName }: { ledgerName: string }) {
  const t = useT();
  const points = [
    [Fingerprint, "passkey"],
    [ShieldCheck, "verified"],
    [Users, "guardians"],
  ] as const;
  return (
    <>
      <div className="hero">
        <img src="/icon.svg" alt="" width={56} height={56} />
        <p>{t("entrance.slogan")}</p>
        <SafeText>{ledgerName}</SafeText>
      </div>
      <ul className="points">
        {points.map(([Icon, point]) => (
          <li key={point}>
            <Icon size={20} /> {t(`entrance.points.${point}`)}
          </li>
        ))}
      </ul>
    </>
  );
}

function LanguageButton() {
  const [other, name] = useLanguage() === "en" ? (["ja", "日本語"] as const) : (["en", "English"] as const);
  return (
    <Button variant="subtle" size="compact-sm" lang={other} onClick={() => setLanguage(other)}>
      {name}
    </Button>
  );
}

export function Entrance({ signIn, onDone, reason }: Props & { reason: KanjoError | null }) {
  const [t, chain] = [useT(), chainId(signIn.genesis)];
  const attempt = useMutation({ mutationFn: (open: () => Promise<Session>) => open(), gcTime: 0 });
  const forged = useAdmission(attempt.data, onDone);
  const device = readDevice(chain);
  const known = device && !device.awaits ? device : null;

  async function signUp() {
    const { passkey } = device?.awaits === "sign-up" ? device : await createDevice(signIn);
    const session = await signIn.open(passkey);
    // A gateway without `--passkeys` relays its node's offer, but not the session.
    const explain = (error: unknown) => {
      throw error instanceof ApiError && error.status === 401 ? new KanjoError("no_sessions", error.message) : error;
    };
    if (signIn.offersSignUp) await session.signUp().catch(explain);
    return session;
  }

  async function unlock(by: Device | null) {
    const session = by ? await signIn.open(by.passkey, by.user) : await signIn.discover();
    if (session && (!by || (await session.access()))) return session;
    throw new KanjoError("unknown_passkey", "The passkey is not a key of any account.");
  }

  if (attempt.data && device?.awaits === "sign-up" && !signIn.offersSignUp) {
    return (
      <Screen title={t("entrance.askTitle")}>
        <Text>{t("entrance.ask")}</Text>
        <div className="card centered">
          <QrCode text={device.passkey.publicKey} label={t("entrance.askTitle")} />
        </div>
        <Code
          block
          className="command"
        >{`kanjo user create NAME --with-wallet --sponsor operator --key ${device.passkey.publicKey}`}</Code>
        <Waiting>{t("entrance.asking")}</Waiting>
      </Screen>
    );
  }
  const isBusy = attempt.isPending || (attempt.isSuccess && !forged);
  return (
    <Screen title={t("title")} aside={<LanguageButton />}>
      <Introduction ledgerName={signIn.genesis.name} />
      <Stack gap="sm" mt="auto">
        <AddressHint />
        <Problem error={forged ?? attempt.error ?? (attempt.isIdle && reason)} />
        <PasskeyButton loading={isBusy} onClick={() => attempt.mutate(known ? () => unlock(known) : signUp)}>
          {t(known ? "entrance.unlock" : device?.awaits === "sign-up" ? "entrance.resume" : "entrance.create")}
        </PasskeyButton>
        <Button
          size="lg"
          variant="default"
          className="wrapping"
          disabled={isBusy}
          onClick={() => attempt.mutate(() => unlock(null))}
        >
          {t(known ? "entrance.other" : "entrance.signIn")}
        </Button>
        <Group justify="center" gap={0}>
          <Button component={Link} to="/wallet/join" variant="subtle">
            {t("join.title")}
          </Button>
          {known && (
            <Button variant="subtle" disabled={isBusy} onClick={() => attempt.mutate(signUp)}>
              {t("entrance.create")}
            </Button>
          )}
        </Group>
      </Stack>
    </Screen>
  );
}

function invitedUser(chain: ledger.ChainId, search: string): { user?: ledger.UserId; error?: unknown } {
  try {
    const device = readDevice(chain);
    if (search) return parseLink("join", chain, location.href);
    return device?.awaits === "join" ? device : {};
  } catch (error) {
    return { error };
  }
}

/** Makes this phone a device of an existing user: with the consent of another one, or of guardians. */
export function Join({ signIn, onDone }: Props) {
  const [t, chain, { search }, navigate] = [useT(), chainId(signIn.genesis), useLocation(), useNavigate()];
  const [{ user, error }, setInvitation] = useState(() => invitedUser(chain, search));
  const attempt = useMutation({
    async mutationFn(user: ledger.UserId) {
      const device = readDevice(chain);
      const { passkey } = device?.awaits === "join" && device.user === user ? device : await createDevice(signIn, user);
      return signIn.open(passkey, user);
    },
    gcTime: 0,
  });
  const session = attempt.data;
  const forged = useAdmission(session, (signedIn) => {
    void navigate("/wallet", { replace: true });
    onDone(signedIn);
  });
  const read = (text: string) =>
    /^\s*kju1/i.test(text) ? { user: parseUser(text.trim()) } : parseLink("join", chain, text);
  return (
    <Screen title={t("join.title")} back="/wallet">
      {!user ? (
        <>
          <Text>{t("join.scan")}</Text>
          <Scanner label={t("join.paste")} onText={(text) => setInvitation(read(text))} />
        </>
      ) : !session ? (
        <>
          <Text>{t("join.create")}</Text>
          <div className="card centered">
            <FullId value={user} />
          </div>
          <AddressHint />
          <PasskeyButton loading={attempt.isPending} onClick={() => attempt.mutate(user)}>
            {t("join.continue")}
          </PasskeyButton>
          <Button variant="subtle" onClick={() => setInvitation({})}>
            {t("join.another")}
          </Button>
        </>
      ) : (
        <>
          <Text>{t("join.show")}</Text>
          <div className="card centered">
            <QrCode
              text={formatLink("key", chain, { user, key: session.passkey.publicKey })}
              label={t("devices.code")}
            />
            <small>{t("devices.code")}</small>
            <KeyCode value={session.passkey.publicKey} />
          </div>
          <Waiting>{t("join.waiting")}</Waiting>
          <Text size="sm" c="dimmed">
            {t("join.later")}
          </Text>
        </>
      )}
      <Problem error={forged ?? attempt.error ?? error} />
    </Screen>
  );
}
