/** Loading, empty and error states. */

import { ApiError, InvalidArgumentError, KanjoError, UnreachableError } from "@kanjo/sdk";
import { Button, Skeleton, Stack, VisuallyHidden } from "@mantine/core";
import type { UseQueryResult } from "@tanstack/react-query";
import { Inbox, Lock, type LucideIcon, SearchX, TriangleAlert, WifiOff } from "lucide-react";
import { Component, type ReactNode } from "react";
import { reveal } from "../app/format";
import { useCommon } from "../app/i18n";

export function Loading({ lines = 3 }: { lines?: number }) {
  return (
    <Stack p="lg" gap="md" role="status" aria-busy>
      <VisuallyHidden>{useCommon()("loading")}</VisuallyHidden>
      {Array.from({ length: lines }, (_, line) => (
        <Skeleton key={line} height={14} width={`${95 - ((line * 17) % 40)}%`} />
      ))}
    </Stack>
  );
}

export function Empty({
  icon: Icon = Inbox,
  title,
  children,
}: {
  icon?: LucideIcon;
  title: string;
  children?: ReactNode;
}) {
  return (
    <div className="state">
      <Icon size={28} strokeWidth={1.5} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

/** Returns a function that explains an error: in the viewer's language if its code has a message. */
export function useErrorText(): (error: unknown) => string {
  const t = useCommon();
  return (error) => {
    const message = reveal(error instanceof Error ? error.message : String(error));
    return error instanceof KanjoError && /^\w+$/.test(error.code) ? t.or(`errors.${error.code}`, message) : message;
  };
}

function describe(error: unknown) {
  const status = error instanceof ApiError ? error.status : 0;
  if (status === 404 || error instanceof InvalidArgumentError) return [SearchX, "notFound"] as const;
  if (status === 401 || status === 403) return [Lock, "notPermitted"] as const;
  return error instanceof UnreachableError ? ([WifiOff, "noAnswer"] as const) : ([TriangleAlert, "failed"] as const);
}

export function ErrorState({ error, onRetry }: { error: unknown; onRetry?: () => void }) {
  const [t, errorText, [icon, title]] = [useCommon(), useErrorText(), describe(error)];
  return (
    <div role="alert">
      <Empty icon={icon} title={t(`states.${title}`)}>
        {errorText(error)}
        {onRetry && (
          <Button variant="default" size="xs" mt={4} onClick={onRetry}>
            {t("retry")}
          </Button>
        )}
      </Empty>
    </div>
  );
}

/** Returns whether an error means that the node is away, busy or behind, which refutes no earlier answer. */
export const isOutage = (error: unknown) =>
  error instanceof UnreachableError ||
  (error instanceof ApiError && error.status >= 429) ||
  (error instanceof KanjoError && error.code === "behind");

/** Renders the data of a query. It stays through an outage, but not if the node or a proof refutes it. */
export function Loaded<T>({
  query,
  lines,
  children,
}: {
  query: UseQueryResult<T>;
  lines?: number;
  children: (data: T) => ReactNode;
}) {
  const { data, error } = query;
  if (data !== undefined && (!error || isOutage(error))) return children(data);
  return error ? <ErrorState error={error} onRetry={() => void query.refetch()} /> : <Loading lines={lines} />;
}

/** Confines a rendering error, or a bundle that cannot be loaded, until `resetKey` changes. */
export class ErrorBoundary extends Component<{ resetKey?: string; children: ReactNode }, { error?: unknown }> {
  override state: { error?: unknown } = {};

  static getDerivedStateFromError = (error: unknown) => ({ error });

  override componentDidUpdate({ resetKey }: { resetKey?: string }) {
    if (resetKey !== this.props.resetKey && this.state.error) this.setState({ error: undefined });
  }

  override render() {
    const { error } = this.state;
    return error ? <ErrorState error={error} onRetry={() => location.reload()} /> : this.props.children;
  }
}
