/** The entry point: providers, and one lazily loaded bundle for each area. */

import "@fontsource-variable/inter/index.css";
import "@mantine/core/styles.css";
import "@mantine/notifications/styles.css";
import "./app/theme.css";
import "./app/layout.css";

import { MantineProvider } from "@mantine/core";
import { Notifications } from "@mantine/notifications";
import { QueryClientProvider } from "@tanstack/react-query";
import { lazy, StrictMode, Suspense } from "react";
import { createRoot } from "react-dom/client";
import { HashRouter, Route, Routes } from "react-router";
import { queryClient } from "./app/queries";
import { theme } from "./app/theme";
import { ErrorBoundary, Loading } from "./components/states";

const Explorer = lazy(() => import("./explorer"));
const Console = lazy(() => import("./console"));
const Wallet = lazy(() => import("./wallet"));

createRoot(document.getElementById("root")!).render(
  <StrictMode>
    {/* Both options would write style elements, which the content security policy refuses. */}
    <MantineProvider theme={theme} defaultColorScheme="auto" withCssVariables={false} withGlobalClasses={false}>
      <QueryClientProvider client={queryClient}>
        <Notifications />
        <HashRouter>
          <ErrorBoundary>
            <Suspense fallback={<Loading />}>
              <Routes>
                <Route path="console/*" element={<Console />} />
                <Route path="wallet/*" element={<Wallet />} />
                <Route path="*" element={<Explorer />} />
              </Routes>
            </Suspense>
          </ErrorBoundary>
        </HashRouter>
      </QueryClientProvider>
    </MantineProvider>
  </StrictMode>,
);
