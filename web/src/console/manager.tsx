/**
 * The Wallets Manager that the server names. The viewer calls it directly, with an API key of its
 * own that ends with the tab, so no key that signs for customers is ever in the browser.
 */

import { Loaded } from "@/components";
import { KanjoError } from "@kanjo/sdk";
import { Button, PasswordInput, Stack } from "@mantine/core";
import { useSessionStorage } from "@mantine/hooks";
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
  /** Wraps the form that asks for the viewer's API key. */
  frame: (form: ReactNode) => ReactNode;
  children: (call: Call) => ReactNode;
}

/** Shows its children once the viewer has signed in at the manager. */
export function WithManager({ otherwise, frame, children }: Props) {
  const t = useT();
  const [apiKey, setApiKey] = useSessionStorage({
    key: "kanjo.manager-key",
    defaultValue: "",
    getInitialValueInEffect: false,
  });
  const signedIn = (url: string) => (
    <>
      {children(caller(url, apiKey))}
      <Button variant="subtle" color="gray" size="compact-sm" onClick={() => setApiKey("")}>
        {t("manager.signOut")}
      </Button>
    </>
  );
  return (
    <Loaded query={useManagerUrl()}>
      {(url) => (!url ? otherwise : apiKey ? signedIn(url) : frame(<SignIn url={url} onDone={setApiKey} />))}
    </Loaded>
  );
}
