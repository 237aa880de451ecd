/** Scopes. The server enforces them; a page only says what it needs, and asks for nothing more. */

import { SignInForm } from "@/app/Connected";
import { useIdentity } from "@/app/queries";
import { Empty, Loaded, Page, Panel } from "@/components";
import { Lock } from "lucide-react";
import type { ComponentProps, ReactNode } from "react";
import { useT } from "./messages";

export type Scope = "submit" | "read-own" | "read-all" | "replicate" | "monitor" | "administer";

export const useHasScope = (scope: Scope) => useIdentity().data?.scopes.includes(scope) ?? false;

/** Says that the viewer's credential lacks a scope. */
export function MissingScope({ scope, children }: { scope: Scope; children?: ReactNode }) {
  const [t, { data }] = [useT(), useIdentity()];
  const scopes = data?.scopes.join(", ") ?? "";
  return (
    <Empty icon={Lock} title={t("access.needs", { scope })}>
      {data?.name ? t("access.named", { name: data.name, scopes }) : t("access.anonymous", { scopes })}
      {children}
    </Empty>
  );
}

/** A page whose content and actions appear only to a credential with `scope`. */
export function ScopedPage({ scope, actions, children, ...page }: ComponentProps<typeof Page> & { scope: Scope }) {
  const [t, identity, isPermitted] = [useT(), useIdentity(), useHasScope(scope)];
  const refusal = (
    <Panel>
      <MissingScope scope={scope}>{scope === "administer" && <span>{t("access.adminKey")}</span>}</MissingScope>
      <div className="narrow">
        <SignInForm />
      </div>
    </Panel>
  );
  return (
    <Page {...page} actions={isPermitted && actions}>
      <Loaded query={identity}>{() => (isPermitted ? children : refusal)}</Loaded>
    </Page>
  );
}
