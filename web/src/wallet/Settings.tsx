/** Security, appearance and the pinned ledger. */

import { Button, type MantineColorScheme, Modal, NativeSelect, useMantineColorScheme } from "@mantine/core";
import { useDisclosure } from "@mantine/hooks";
import { HeartHandshake, Lock, Shield, Smartphone, Users } from "lucide-react";
import { type Language, setLanguage, useCommon, useLanguage } from "@/app/i18n";
import { PinDetails } from "@/app/PinDetails";
import { useSession } from "@/app/session";
import { useOwner } from "./account";
import { LinkRow, RowContent, Screen, useT } from "./parts";

const LANGUAGES = [
  { value: "en", label: "English" },
  { value: "ja", label: "日本語" },
];

export function Settings() {
  const [t, common, language, { lock }, { pin }] = [useT(), useCommon(), useLanguage(), useOwner(), useSession()];
  // Suspending the transitions would write a style element.
  const { colorScheme, setColorScheme } = useMantineColorScheme({ keepTransitions: true });
  const [isPinShown, { open, close }] = useDisclosure();
  const schemes = (["auto", "light", "dark"] as const).map((value) => ({ value, label: common(`theme.${value}`) }));
  return (
    <Screen title={t("settings.title")}>
      <div className="card">
        <LinkRow to="/wallet/settings/devices" icon={Smartphone} title={t("devices.title")}>
          {t("settings.devices")}
        </LinkRow>
        <LinkRow to="/wallet/settings/guardians" icon={Users} title={t("guardians.title")}>
          {t("settings.guardians")}
        </LinkRow>
        <LinkRow to="/wallet/settings/wards" icon={HeartHandshake} title={t("wards.title")}>
          {t("settings.wards")}
        </LinkRow>
      </div>
      <NativeSelect
        size="md"
        label={t("settings.language")}
        data={LANGUAGES}
        value={language}
        onChange={(event) => setLanguage(event.target.value as Language)}
      />
      <NativeSelect
        size="md"
        label={t("settings.theme")}
        data={schemes}
        value={colorScheme}
        onChange={(event) => setColorScheme(event.target.value as MantineColorScheme)}
      />
      <div className="card">
        <button type="button" className="row" onClick={open}>
          <RowContent icon={Shield} title={common("pin.title")}>
            {common(`pin.${pin?.source ?? "none"}`)}
          </RowContent>
        </button>
      </div>
      <Button size="lg" mt="auto" variant="default" leftSection={<Lock size={18} />} onClick={lock}>
        {t("settings.lock")}
      </Button>
      <Modal
        opened={isPinShown}
        onClose={close}
        title={common("pin.title")}
        closeButtonProps={{ "aria-label": common("close") }}
      >
        <PinDetails />
      </Modal>
    </Screen>
  );
}
