import react from "@vitejs/plugin-react";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { defineConfig, type Plugin } from "vite";
import { VitePWA } from "vite-plugin-pwa";

const local = (path: string) => fileURLToPath(new URL(path, import.meta.url));

/** Writes `FILE.gz` beside each script and style sheet. The node serves it instead. */
const gzip: Plugin = {
  name: "gzip",
  writeBundle({ dir = "" }) {
    for (const name of readdirSync(join(dir, "assets")).filter((it) => /\.(js|css)$/.test(it))) {
      const path = join(dir, "assets", name);
      writeFileSync(`${path}.gz`, gzipSync(readFileSync(path)));
    }
  },
};

/** Makes the wallet installable. It registers the service worker itself. */
const installable = VitePWA({
  injectRegister: false,
  manifest: {
    id: "/wallet",
    name: "Kanjo Wallet",
    short_name: "Kanjo",
    description: "Pay and get paid with a passkey.",
    start_url: "/#/wallet",
    display: "standalone",
    theme_color: "#3b4fd0",
    background_color: "#f6f7fa",
    icons: [
      { src: "/icon-192.png", sizes: "192x192", type: "image/png" },
      { src: "/icon-512.png", sizes: "512x512", type: "image/png" },
      { src: "/icon-512.png", sizes: "512x512", type: "image/png", purpose: "maskable" },
    ],
  },
  // Only the application's files are cached, never an answer of the API. The page itself comes from
  // the cache only while the server is away, so that an update takes effect at once.
  workbox: {
    globPatterns: ["index.html", "icon.svg", "assets/*.{js,css}", "assets/inter-latin-wght-*.woff2"],
    directoryIndex: null,
    navigateFallback: null,
    runtimeCaching: [
      {
        urlPattern: ({ url, sameOrigin }) => sameOrigin && url.pathname === "/",
        handler: "NetworkOnly",
        options: { precacheFallback: { fallbackURL: "index.html" } },
      },
    ],
    inlineWorkboxRuntime: true,
    skipWaiting: true,
  },
});

export default defineConfig({
  plugins: [react(), installable, gzip],
  // The SDK is compiled from its source, so that the application never uses an outdated build.
  resolve: { alias: { "@kanjo/sdk": local("../sdk/typescript/src/index.ts"), "@": local("src") } },
  // The content security policy admits no `data:` scripts or fonts.
  build: {
    assetsInlineLimit: 0,
    emptyOutDir: true,
    reportCompressedSize: false,
    license: { fileName: "licenses.txt" },
  },
  server: {
    fs: { allow: [local("."), local("../sdk/typescript")] },
    proxy: { "^/(v1|health|docs|metrics)": process.env.KANJO_NODE ?? "http://127.0.0.1:8480" },
  },
});
