/** The credentials of all nodes and gateways. A new key's secret lives only in its dialog. */

import { useKanjo } from "@/app/connection";
import { reveal } from "@/app/format";
import { refresh, useIdentity, useLedger } from "@/app/queries";
import { Account, type Column, Empty, PagedTable, Panel, SafeText, Time } from "@/components";
import { ApiError, ledger } from "@kanjo/sdk";
import { Alert, Badge, Button, Checkbox, Group, NativeSelect, Stack, Text, Textarea, TextInput } from "@mantine/core";
import { useClipboard } from "@mantine/hooks";
import { useMutation } from "@tanstack/react-query";
import { Check, Copy, KeyRound, Plus, TriangleAlert } from "lucide-react";
import { useState } from "react";
import { type Scope, ScopedPage } from "./access";
import { useT } from "./messages";
import { DAY_MS, Dialog, Failure, submitting, textOf, wordsOf } from "./shared";

const SCOPES: Scope[] = ["submit", "read-own", "read-all", "replicate", "monitor", "administer"];
const LIFETIMES_DAYS = [1, 7, 30, 90, 365];
const PATH = "admin/credentials";

function Secret({ created, onDone }: { created: ledger.CreatedKey; onDone: () => void }) {
  const [t, clipboard] = [useT(), useClipboard()];
  return (
    <Stack>
      <Alert color="yellow" icon={<TriangleAlert size={18} />}>
        {t("keys.once", { name: created.credential.name })}
      </Alert>
      <code className="secret mono">{created.key}</code>
      <Group justify="flex-end">
        <Button
          variant="default"
          autoFocus
          leftSection={clipboard.copied ? <Check size={16} /> : <Copy size={16} />}
          onClick={() => clipboard.copy(created.key)}
        >
          {t(clipboard.copied ? "keys.copied" : "keys.copy")}
        </Button>
        <Button onClick={onDone}>{t("keys.stored")}</Button>
      </Group>
    </Stack>
  );
}

function CreateDialog({ onClose }: { onClose: () => void }) {
  const [t, kanjo, own] = [useT(), useKanjo(), useIdentity().data?.scopes];
  const [scopes, setScopes] = useState<string[]>([]);
  const isFirst = useLedger([PATH], (kanjo, options) => kanjo.get(ledger.CredentialPage, PATH, { limit: 1 }, options))
    .data?.admits_anonymous;
  const create = useMutation({
    mutationFn(form: FormData) {
      const days = Number(form.get("days"));
      const key = {
        name: textOf(form, "name"),
        scopes,
        users: wordsOf(form, "users"),
        expires_ms: days ? Date.now() + days * DAY_MS : null,
      };
      return kanjo.post(ledger.CreatedKey, PATH, key);
    },
    onSuccess: () => void refresh(),
    gcTime: 0,
  });
  const { error, data } = create;
  // The general message for `forbidden` would hide which right the creator lacks.
  const refusal =
    error instanceof ApiError && error.status === 403 && new Error(t.or(`keys.refusals.${error.field}`, error.message));
  const lifetimes = [
    ...LIFETIMES_DAYS.map((count) => ({ value: `${count}`, label: t("days", { count }) })),
    { value: "0", label: t("keys.never") },
  ];
  const form = (
    <form onSubmit={submitting(create.mutate)}>
      <Stack>
        {isFirst && (
          <Alert color="yellow" icon={<TriangleAlert size={18} />}>
            {t("keys.first")}
          </Alert>
        )}
        <TextInput
          name="name"
          label={t("keys.name")}
          description={t("keys.nameHint")}
          required
          pattern="[A-Za-z0-9][A-Za-z0-9_.@\-]*"
          maxLength={64}
          autoComplete="off"
          data-autofocus
        />
        <Checkbox.Group label={t("keys.scopes")} value={scopes} onChange={setScopes} required>
          <Stack gap="xs" mt={6}>
            {SCOPES.filter((scope) => own?.includes(scope)).map((scope) => (
              <Checkbox key={scope} value={scope} label={scope} description={t(`keys.meanings.${scope}`)} />
            ))}
          </Stack>
        </Checkbox.Group>
        <Textarea
          name="users"
          label={t("keys.users")}
          description={t("keys.usersHint")}
          placeholder="kju1…"
          rows={2}
          spellCheck={false}
        />
        <NativeSelect name="days" label={t("keys.lifetime")} data={lifetimes} defaultValue="90" />
        <Failure error={refusal || error} />
        <Button type="submit" loading={create.isPending} disabled={scopes.length === 0}>
          {t("keys.create")}
        </Button>
      </Stack>
    </form>
  );
  return (
    <Dialog opened onClose={onClose} closeOnClickOutside={false} title={t(data ? "keys.created" : "keys.new")}>
      {data ? <Secret created={data} onDone={onClose} /> : form}
    </Dialog>
  );
}

function RevokeDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const [t, kanjo, isOwn] = [useT(), useKanjo(), useIdentity().data?.name === name];
  const revoke = useMutation({
    mutationFn: () => kanjo.post(ledger.CredentialRevocation, `${PATH}/${encodeURIComponent(name)}/revoke`),
    onSuccess: ({ also_revoked, unreachable }) =>
      refresh().then(() => also_revoked.length + unreachable.length === 0 && onClose()),
  });
  const { also_revoked = [], unreachable = [] } = revoke.data ?? {};
  const hasNews = also_revoked.length + unreachable.length > 0;
  const result = (
    <Stack>
      {also_revoked.length > 0 && (
        <Text size="sm">{t("keys.alsoRevoked", { names: reveal(also_revoked.join(", ")) })}</Text>
      )}
      {unreachable.length > 0 && (
        <Text size="sm">{t("keys.unreachable", { names: reveal(unreachable.join(", ")) })}</Text>
      )}
      <Group justify="flex-end">
        <Button autoFocus onClick={onClose}>
          {t("keys.done")}
        </Button>
      </Group>
    </Stack>
  );
  const question = (
    <Stack>
      <Text size="sm">
        {t("keys.revokeText")} {isOwn && <strong>{t("keys.revokeOwn")}</strong>}
      </Text>
      <Failure error={revoke.error} />
      <Group justify="flex-end">
        <Button variant="default" onClick={onClose} data-autofocus>
          {t("cancel")}
        </Button>
        <Button color="red" loading={revoke.isPending} onClick={() => revoke.mutate()}>
          {t("keys.revoke")}
        </Button>
      </Group>
    </Stack>
  );
  return (
    <Dialog opened onClose={onClose} title={t(hasNews ? "keys.revoked" : "keys.revokeTitle", { name: reveal(name) })}>
      {hasNews ? result : question}
    </Dialog>
  );
}

function Credentials({ onRevoke }: { onRevoke: (name: string) => void }) {
  const t = useT();
  const name = ({ name, kind, users, zones, created_by }: ledger.CredentialView) => (
    <>
      <strong>
        <SafeText>{name}</SafeText>
      </strong>
      {kind === "certificate" && <div className="dimmed">{t("keys.certificate")}</div>}
      {created_by && <div className="dimmed">{t("keys.createdBy", { name: reveal(created_by) })}</div>}
      {zones.length > 0 && <div className="dimmed">{`${t("zones.title")}: ${zones.join(", ")}`}</div>}
      {users.slice(0, 2).map((id) => (
        <div key={id} className="wide-only">
          <Account id={id} />
        </div>
      ))}
      {users.length > 2 && <div className="dimmed wide-only">{t("keys.moreUsers", { count: users.length - 2 })}</div>}
    </>
  );
  const revoke = ({ name, status, scopes }: ledger.CredentialView) =>
    status === "active" &&
    !scopes.includes("proxy") && (
      <Button
        variant="subtle"
        color="red"
        size="compact-sm"
        aria-label={t("keys.revokeNamed", { name })}
        onClick={() => onRevoke(name)}
      >
        {t("keys.revoke")}
      </Button>
    );
  const columns: Column<ledger.CredentialView>[] = [
    { header: t("keys.name"), cell: name },
    {
      header: t("keys.scopes"),
      cell: ({ scopes }) => (
        <Group gap={4}>
          {scopes.map((it) => (
            <Badge key={it} color="gray">
              {it}
            </Badge>
          ))}
        </Group>
      ),
    },
    {
      header: t("status"),
      cell: ({ status }) => (
        <Badge color={status === "active" ? "green" : status === "revoked" ? "red" : "gray"}>
          {t.or(`keys.statuses.${status}`, status)}
        </Badge>
      ),
    },
    { header: t("keys.createdAt"), wide: true, cell: ({ created_ms }) => <Time ms={created_ms} style="date" /> },
    {
      header: t("keys.endsAt"),
      wide: true,
      cell: ({ revoked_ms, expires_ms }) => {
        const ms = revoked_ms ?? expires_ms;
        return ms == null ? t("keys.never") : <Time ms={ms} style="date" />;
      },
    },
    { header: t("keys.action"), align: "end", cell: revoke },
  ];
  return (
    <PagedTable
      label={t("keys.title")}
      queryKey={[PATH]}
      load={(kanjo, cursor, options) =>
        kanjo
          .get(ledger.CredentialPage, PATH, { cursor }, options)
          .then((it) => ({ rows: it.credentials, next: it.next_cursor }))
      }
      columns={columns}
      rowKey={({ name }) => name}
      empty={
        <Empty icon={KeyRound} title={t("keys.none")}>
          {t("keys.noneText")}
        </Empty>
      }
    />
  );
}

export function ApiKeysPage() {
  const t = useT();
  const [isCreating, setCreating] = useState(false);
  const [revoked, setRevoked] = useState<string | null>(null);
  const create = (
    <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
      {t("keys.new")}
    </Button>
  );
  return (
    <ScopedPage scope="administer" title={t("keys.title")} description={t("keys.description")} actions={create}>
      <Panel flush>
        <Credentials onRevoke={setRevoked} />
      </Panel>
      {isCreating && <CreateDialog onClose={() => setCreating(false)} />}
      {revoked && <RevokeDialog name={revoked} onClose={() => setRevoked(null)} />}
    </ScopedPage>
  );
}
