/**
 * The officer who signs in this tab.
 *
 * A key file's secret becomes a non-extractable Web Crypto key. It is never sent or stored, and is
 * dropped on a reload, after a time limit, and when the viewer signs out.
 */

import { useKanjo } from "@/app/connection";
import { shorten } from "@/app/format";
import { refresh } from "@/app/queries";
import { useSession } from "@/app/session";
import { SafeText, useName } from "@/components";
import {
  FailedError,
  InvalidArgumentError,
  type Kanjo,
  KanjoError,
  Key,
  type ledger,
  Passkey,
  type Receipt,
  type Signer,
  type TransactionBuilder,
  userId,
} from "@kanjo/sdk";
import { Button, Divider, Input, PasswordInput, Stack, Text, TextInput } from "@mantine/core";
import { useDisclosure } from "@mantine/hooks";
import { useMutation } from "@tanstack/react-query";
import { Fingerprint, KeyRound, LockKeyhole } from "lucide-react";
import { createContext, type ReactNode, use, useEffect, useRef, useState } from "react";
import { useT } from "../messages";
import { Dialog, Failure, submitting } from "../shared";
import { proveUser } from "./proofs";

const UNLOCKED_MS = 15 * 60_000;
const KEY_FILE_BYTES_MAX = 16_384;

export interface Officer {
  user: ledger.UserId;
  access: ledger.Access;
  signer: Signer;
}

const OfficerContext = createContext<[Officer | null, (officer: Officer | null) => void]>([null, () => {}]);

export function OfficerProvider({ children }: { children: ReactNode }) {
  const [[officer, setOfficer], { apiKey, pin }] = [useState<Officer | null>(null), useSession()];
  useEffect(() => setOfficer(null), [apiKey, pin?.chain]);
  useEffect(() => {
    const timer = setTimeout(setOfficer, UNLOCKED_MS, null);
    return () => clearTimeout(timer);
  }, [officer]);
  return <OfficerContext value={[officer, setOfficer]}>{children}</OfficerContext>;
}

export const useOfficer = () => use(OfficerContext)[0];

/** One operation, or a function that adds several. */
export type Content = ledger.Operation | ((transaction: TransactionBuilder) => TransactionBuilder);

/** Signs a transaction and waits until it is final. */
export function submitAs(kanjo: Kanjo, { signer, ...account }: Officer, content: Content, idempotencyKey?: string) {
  const transaction = kanjo.account(signer, account).transaction({ idempotencyKey });
  return (typeof content === "function" ? content(transaction) : transaction.add(content)).submit();
}

/** Submits a transaction. If the outcome is unknown, signing again does not make it take effect twice. */
export function useSubmission(officer: Officer, content: Content, onDone: (receipt: Receipt) => void) {
  const [kanjo, attempt] = [useKanjo(), useRef(crypto.randomUUID())];
  return useMutation({
    mutationFn: () => submitAs(kanjo, officer, content, attempt.current),
    onError: (error) => void (error instanceof FailedError && (attempt.current = crypto.randomUUID())),
    onSuccess(receipt) {
      void refresh();
      onDone(receipt);
    },
  });
}

/** Returns the first candidate whose key, as the ledger proves, is enough to sign for its user. */
async function identify(kanjo: Kanjo, candidates: { signer: Signer; user?: ledger.UserId }[]): Promise<Officer> {
  for (const { signer, user = userId(kanjo.chain, { single: signer.publicKey }) } of candidates) {
    const access = (await proveUser(kanjo, user))?.access;
    const { keys = [], threshold = 1 } = !access ? {} : "shared" in access ? access.shared : { keys: [access.single] };
    if (!access || !keys.includes(signer.publicKey)) continue;
    if (threshold > 1) throw new KanjoError("several_keys", "The user needs several signatures.");
    return { user, access, signer };
  }
  throw new KanjoError("no_officer", "No user has this key.");
}

async function readKeyFile(file: File, passphrase: string): Promise<Signer> {
  try {
    const key = await Key.fromFile(await file.slice(0, KEY_FILE_BYTES_MAX).text(), passphrase || undefined);
    return await key.intoWebCrypto();
  } catch (error) {
    // The parser's message could quote the file.
    const field = error instanceof InvalidArgumentError && error.field;
    throw new KanjoError(
      field === "passphrase" ? "bad_passphrase" : field === "key" ? "no_web_crypto" : "bad_key_file",
      "The key file is unusable.",
    );
  }
}

function UnlockForm({ onDone }: { onDone: (officer: Officer) => void }) {
  const [t, kanjo] = [useT(), useKanjo()];
  const [given, setGiven] = useState("");
  const user = given.trim() || undefined;
  const withFile = (form: FormData) => async () => [
    { user, signer: await readKeyFile(form.get("file") as File, `${form.get("passphrase")}`) },
  ];
  const withPasskey = async () => (await Passkey.choose()).map((it) => ({ signer: it.passkey, user: user ?? it.user }));
  const unlock = useMutation({
    mutationFn: async (find: () => Promise<Parameters<typeof identify>[1]>) =>
      onDone(await identify(kanjo, await find())),
    gcTime: 0,
  });
  return (
    <form onSubmit={submitting((form) => unlock.mutate(withFile(form)))}>
      <Stack>
        <Text size="sm">{t("officer.explanation")}</Text>
        <Input.Wrapper id="key-file" label={t("officer.file")} description={t("officer.fileHint")}>
          <input
            id="key-file"
            className="file-input"
            name="file"
            type="file"
            accept=".json,application/json"
            required
          />
        </Input.Wrapper>
        <PasswordInput
          name="passphrase"
          label={t("officer.passphrase")}
          description={t("officer.passphraseHint")}
          autoComplete="off"
        />
        <TextInput
          label={t("officer.user")}
          description={t("officer.userHint")}
          placeholder="kju1…"
          value={given}
          onChange={(event) => setGiven(event.target.value)}
          spellCheck={false}
        />
        <Failure error={unlock.error} />
        <Button type="submit" loading={unlock.isPending}>
          {t("officer.useFile")}
        </Button>
        <Divider label={t("officer.or")} />
        <Button
          variant="default"
          leftSection={<Fingerprint size={16} />}
          disabled={unlock.isPending}
          onClick={() => unlock.mutate(withPasskey)}
        >
          {t("officer.usePasskey")}
        </Button>
      </Stack>
    </form>
  );
}

/** Unlocks a signing key, or names the officer and locks it again. */
export function OfficerButton({ isPrimary }: { isPrimary?: boolean }) {
  const [t, [officer, setOfficer]] = [useT(), use(OfficerContext)];
  const [[isOpen, { open, close }], name] = [useDisclosure(), useName(officer?.user ?? "")];
  return (
    <>
      <Button
        variant={isPrimary ? "filled" : "default"}
        leftSection={officer ? <LockKeyhole size={16} /> : <KeyRound size={16} />}
        onClick={officer ? () => setOfficer(null) : open}
      >
        {officer ? (
          <SafeText>{t("officer.lock", { name: shorten(name ?? officer.user) })}</SafeText>
        ) : (
          t("officer.unlock")
        )}
      </Button>
      <Dialog opened={isOpen} onClose={close} title={t("officer.unlock")}>
        <UnlockForm onDone={(officer) => (setOfficer(officer), close())} />
      </Dialog>
    </>
  );
}
