/** Finds the portal's pages and dialogs by following its menu and the links that it renders. */
import type { Locator } from 'playwright-core';
import type { openPortal } from './browser.ts';

type Portal = Awaited<ReturnType<typeof openPortal>>;

/** Counts the page's requests, so that {@link settle} can wait for them. */
const COUNT_REQUESTS = `if (!('pending' in window)) {
  window.pending = 0;
  const plain = fetch;
  window.fetch = async (...args) => {
    pending++;
    try {
      const response = await plain(...args);
      await response.clone().arrayBuffer();
      return response;
    } finally {
      pending--;
    }
  };
}`;

/** Resolves when the page has had no request for several frames. */
export async function settle({ page }: Portal): Promise<void> {
  await page.evaluate(`${COUNT_REQUESTS}; (async () => {
    const isLoading = () => pending > 0 || document.querySelector('main').textContent.includes('Loading…');
    for (let quiet = 0; quiet < 3; quiet = !isLoading() ? quiet + 1 : 0) await new Promise(requestAnimationFrame);
  })()`);
}

/** Opens each page and tab. Of the objects that a list links to, it opens those for which `isWanted` holds. */
export async function* pagesOf(portal: Portal, isWanted: (path: string) => boolean): AsyncGenerator<string> {
  const linksIn = async (area: string): Promise<string[]> =>
    portal.page.evaluate(`[...document.querySelectorAll('${area} a[href^="#/"]')].map((a) => a.hash.slice(2))`);
  const paths = new Set(await linksIn('aside nav'));
  for (const path of paths) {
    await portal.page.evaluate(`${COUNT_REQUESTS}; location.hash = ${JSON.stringify(`/${path}`)}`);
    await settle(portal);
    const links = [...(await linksIn('main .tabs')), ...(await linksIn('main')).filter(isWanted)];
    for (const link of links) if (!link.includes('?')) paths.add(link);
    const details = portal.page.locator('[aria-label=Details][aria-expanded=false]').first();
    if (await details.isVisible()) await details.dispatchEvent('click').then(() => settle(portal));
    yield path;
  }
}

/**
 * Rows of a table have the same dialog, so one stands for all. The exception is a table of settings, where the unit in the name
 * decides the field. The buttons of a page's header are the same on each of its tabs.
 */
const DIALOG_KINDS = `[...document.querySelectorAll('main [aria-haspopup=dialog]')].map((button) => [
  location.hash.split('/')[1],
  button.closest('.page-header') ? '' : document.querySelector('.tabs [aria-current=page]')?.hash,
  button.textContent,
  /(Ms|Bytes)(Max|Min)?\\b/.exec(button.closest('tr')?.innerText)?.[1],
].join())`;

/** Opens each kind of dialog of the present page that is not in `seen`, yields it with its title, and closes it. */
export async function* dialogsOf({ page }: Portal, seen: Set<string>): AsyncGenerator<[string, Locator]> {
  const dialog = page.locator('dialog');
  for (const [index, kind] of (await page.evaluate<string[]>(DIALOG_KINDS)).entries()) {
    if (seen.has(kind)) continue;
    seen.add(kind);
    await page.locator('main [aria-haspopup=dialog]').nth(index).dispatchEvent('click');
    yield [String(await dialog.getAttribute('aria-label')), dialog];
    await dialog.locator('.row.end [type=button]').dispatchEvent('click');
  }
}
