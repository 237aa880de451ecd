/**
 * The Wallets Manager that the server names. The viewer calls it directly, with the API key that it
 * has signed in with, so no key that signs for customers is ever in the browser.
 */

import { setManagerKey, useSession } from "@/app/session";
import { Loaded } from "@/components";
import { KanjoError } from "@kanjo/sdk";
import { Button, PasswordInput, Stack } from "@mantine/core";
import { useMutation, useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { useT } from "./messages";
import { Failure, submitting, textOf } from "./shared";

const TIMEOUT_MS = 30_000;

/** Sends a request. With a `body` it is a POST, which `idempotencyKey` makes safe to repeat. */
export type Call = <T>(path: string, body?: object, idempotencyKey?: string) => Promise<T>;

/** Returns the origin of the manager, or null if the server names none. */
export const useManagerUrl = () =>
  useQuery({
    queryKey: ["manager-url"],
    queryFn: async () => (await fetch("/")).headers.get("kanjo-wallets-url"),
    staleTime: Infinity,
  });

function caller(url: string, apiKey: string): Call {
  return async (path, body, idempotencyKey) => {
    const response = await fetch(`${url}/v1/${path}`, {
      method: body ? "POST" : "GET",
      headers: {
        authorization: `Bearer ${apiKey}`,
        ...(body && { "content-type": "application/json" }),
        ...(idempotencyKey && { "idempotency-key": idempotencyKey }),
      },
      body: body && JSON.stringify(body),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    }).catch(() => {
      throw new KanjoError("manager_unreachable", "The Wallets Manager does not answer.");
    });
    const json = await response.json();
    if (!response.ok) throw new ManagerError(response.status, json.code, json.detail);
    return json;
  };
}

/** A problem that the manager has answered with. */
export class ManagerError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    detail: string,
  ) {
    super(detail);
  }
}

function SignIn({ url, onDone }: { url: string; onDone: (apiKey: string) => void }) {
  const t = useT();
  const attempt = useMutation({
    mutationFn: (apiKey: string) => caller(url, apiKey)("webhooks"),
    onSuccess: (_, apiKey) => onDone(apiKey),
  });
  return (
    <form onSubmit={submitting((form) => attempt.mutate(textOf(form, "key")))}>
      <Stack gap="sm">
        <PasswordInput name="key" label={t("manager.key")} description={t("manager.keyHint")} autoComplete="off" />
        <Failure error={attempt.error} />
        <Button type="submit" variant="default" loading={attempt.isPending}>
          {t("manager.signIn")}
        </Button>
      </Stack>
    </form>
  );
}

interface Props {
  /** What to show if there is no manager. */
  otherwise: ReactNode;
  /** Wraps the form that asks for a second API key. */
  frame: (form: ReactNode) => ReactNode;
  children: (call: Call) => ReactNode;
}

/** Returns whether the manager admits the key. It is asked once, because refusals raise an alert. */
const useAdmission = (url: string, apiKey: string | null) =>
  useQuery({
    queryKey: ["manager-admits", url, apiKey],
    async queryFn() {
      if (!apiKey) return false;
      // Any other failure is shown by the request that the viewer then makes.
      const failure = await caller(url, apiKey)("webhooks").catch((error: unknown) => error);
      return !(failure instanceof ManagerError && [401, 403].includes(failure.status));
    },
    staleTime: Infinity,
  });

function Admitted({ url, frame, children }: { url: string } & Omit<Props, "otherwise">) {
  const [t, { apiKey, managerKey }] = [useT(), useSession()];
  const withSecondKey = (key: string) => (
    <>
      {children(caller(url, key))}
      <Button variant="subtle" color="gray" size="compact-sm" onClick={() => setManagerKey(null)}>
        {t("manager.signOut")}
      </Button>
    </>
  );
  const otherwise = () => (managerKey ? withSecondKey(managerKey) : frame(<SignIn url={url} onDone={setManagerKey} />));
  return (
    <Loaded query={useAdmission(url, apiKey)}>
      {(isAdmitted) => (isAdmitted && apiKey ? children(caller(url, apiKey)) : otherwise())}
    </Loaded>
  );
}

/** Shows its children if the manager admits the viewer. */
export function WithManager({ otherwise, frame, children }: Props) {
  return (
    <Loaded query={useManagerUrl()}>
      {(url) =>
        url ? (
          <Admitted url={url} frame={frame}>
            {children}
          </Admitted>
        ) : (
          otherwise
        )
      }
    </Loaded>
  );
}
