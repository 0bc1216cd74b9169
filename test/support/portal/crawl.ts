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
  await page.evaluate(COUNT_REQUESTS);
  await page.evaluate(`(async () => {
    for (let quiet = 0; quiet < 4; quiet = pending === 0 ? quiet + 1 : 0) await new Promise(requestAnimationFrame);
  })()`);
}

/** Opens each page and tab. Of the objects that a list links to, it opens those for which `isWanted` holds. */
export async function* pagesOf(portal: Portal, isWanted: (path: string) => boolean): AsyncGenerator<string> {
  const linksIn = async (area: string): Promise<string[]> =>
    portal.page.evaluate(`[...document.querySelectorAll('${area} a[href^="#/"]')].map((a) => a.hash.slice(2))`);
  const paths = new Set(await linksIn('aside nav'));
  for (const path of paths) {
    await portal.visit(path);
    await settle(portal);
    const links = [...(await linksIn('main .tabs')), ...(await linksIn('main')).filter(isWanted)];
    for (const link of links) if (!link.includes('?')) paths.add(link);
    const details = portal.page.getByRole('button', { name: 'Details', exact: true, expanded: false }).first();
    if (await details.isVisible()) await details.click().then(() => settle(portal));
    yield path;
  }
}

/** Opens each dialog of the present page whose title is not in `seen`, and closes it afterwards. */
export async function* dialogsOf(portal: Portal, seen: Set<string>): AsyncGenerator<[string, Locator]> {
  const dialog = portal.page.getByRole('dialog');
  const buttons = portal.page.locator('main [aria-haspopup=dialog]');
  for (let index = 0; index < (await buttons.count()); index++) {
    await buttons.nth(index).dispatchEvent('click');
    const title = String(await dialog.getAttribute('aria-label'));
    if (seen.size < seen.add(title).size) yield [title, dialog];
    await dialog.getByRole('button', { name: 'Cancel', exact: true }).dispatchEvent('click');
    await dialog.waitFor({ state: 'detached' });
  }
}
