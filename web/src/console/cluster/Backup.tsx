/** The node's continuous backup. Reading it is written to the audit log, so nothing here polls. */

import { formatNumber } from "@/app/format";
import { useIdentity, useLedger } from "@/app/queries";
import { Facts, Loaded, Panel, SafeText, Time } from "@/components";
import { Button } from "@mantine/core";
import { useHasScope } from "../access";
import { useT } from "../messages";

interface Status {
  enabled: boolean;
  height?: number | null;
  succeeded_ms?: number | null;
  failures: number;
  error?: string | null;
}

const Status = { parse: (json: unknown) => json as Status };

export function Backup() {
  const [t, identity, administers] = [useT(), useIdentity(), useHasScope("administer")];
  // Through a gateway, the viewer cannot choose the node.
  const enabled = administers && !identity.data?.gateway;
  const query = useLedger(["backup"], (kanjo, options) => kanjo.get(Status, "admin/backup", {}, options), { enabled });
  if (!enabled) return null;
  const reload = (
    <Button variant="default" size="xs" onClick={() => void query.refetch()}>
      {t("audit.reload")}
    </Button>
  );
  return (
    <Panel title={t("backup.title")} actions={reload}>
      <Loaded query={query} lines={2}>
        {({ enabled, height, succeeded_ms, failures, error }) =>
          enabled ? (
            <Facts
              items={[
                [t("backup.height"), height == null ? "—" : formatNumber(height)],
                [t("backup.succeeded"), succeeded_ms == null ? "—" : <Time ms={succeeded_ms} />],
                [t("backup.failures"), formatNumber(failures)],
                error && [
                  t("backup.error"),
                  <span className="bad">
                    <SafeText>{error}</SafeText>
                  </span>,
                ],
              ]}
            />
          ) : (
            <span className="dimmed">{t("backup.disabled")}</span>
          )
        }
      </Loaded>
    </Panel>
  );
}
