/** Opens the portal in headless Chromium. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser } from 'playwright-core';
import { findProgram } from '../find-program.ts';
import { root } from '../source.ts';

export const buildPortal = (): void => void execFileSync(process.execPath, [join(root, 'src', 'portal', 'build.js')]);

export async function launchChromium(...args: string[]) {
  const { chromium } = await import('playwright-core');
  return chromium.launch({
    // The shell has the same engine, and saves the cost of the browser's own user interface.
    executablePath: findProgram('chromium-headless-shell') ?? findProgram('chromium') ?? 'chromium',
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
      ...args,
    ],
  });
}

/** The open portals of a test file share a browser. */
let shared: Promise<Browser> | undefined;

/**
 * Each portal has its own cookies and storage. `problems` collects script errors, policy violations and requests to
 * other servers.
 */
export async function openPortal(url: string) {
  shared ??= launchChromium();
  const browser = await shared;
  const page = await browser.newPage({ baseURL: url, viewport: { width: 1360, height: 900 } });
  page.setDefaultTimeout(60_000);
  const problems: string[] = [];
  page.on('pageerror', (error) => problems.push(String(error.stack)));
  page.on('console', (message) => /Content Security Policy/.test(message.text()) && problems.push(message.text()));
  page.on('request', (request) => request.url().includes(url) || problems.push(request.url()));

  async function logIn(user: string, password: string): Promise<void> {
    await page.goto('/');
    await page.getByLabel('User').fill(user);
    await page.getByLabel('Password').fill(password);
    await page.keyboard.press('Enter');
    await page.getByRole('navigation', { name: 'Main' }).waitFor();
  }

  /** Opens a page and waits until its data has loaded. */
  async function visit(path: string): Promise<void> {
    await page.goto(`/#/${path}`);
    await page.locator(`aside [aria-current=page][href="#/${path.split('/')[0]}"]`).waitFor();
    await page
      .getByText(/Loading…|Reading…/)
      .first()
      .waitFor({ state: 'detached' });
  }

  /** Returns what axe-core finds on the current view, in both themes. */
  async function accessibilityProblems(): Promise<string[]> {
    if (await page.evaluate('typeof axe === "undefined"'))
      await page.evaluate(readFileSync(new URL(import.meta.resolve('axe-core/axe.min.js')), 'utf8'));
    return page.evaluate(`(async () => {
      const found = [];
      for (const [theme, options] of [['dark', { runOnly: ['color-contrast'] }], ['light', {}]]) {
        document.documentElement.dataset.theme = theme;
        for (const { id, nodes } of (await axe.run({ ...options, resultTypes: ['violations'] })).violations)
          found.push([location.hash, theme, id, nodes[0].html, nodes[0].failureSummary].join(' '));
      }
      return found;
    })()`);
  }

  async function close(): Promise<void> {
    await page.context().close();
    if (browser.contexts().length > 0) return;
    shared = undefined;
    await browser.close();
  }
  return { page, problems, logIn, visit, accessibilityProblems, close };
}
