/** The portal's view of a mirror. */

import { site } from '../../support/mirror/support.ts';
import { needs } from '../../support/optional.ts';
import { buildPortal, openPortal } from '../../support/portal/browser.ts';

async function sites(t: { teardown(run: () => Promise<void>): void }, options = {}) {
  const [old, own] = [await site(), await site(options)];
  t.teardown(() => own.stop().then(old.stop));
  return { old, own };
}

needs('chromium').serial("the portal shows a mirror's lag and problems, rehearses, and promotes a topic", async (t) => {
  buildPortal();
  const { old, own } = await sites(t);
  for (const topic of ['orders', 'gone']) await old.send(topic, 'a');
  await own.mirrors.create('old', { from: old.from });
  await old.admin.deleteTopic('gone');
  const { page, problems, close } = await openPortal(own.url);
  t.teardown(close);
  await page.goto('/#/topics/orders');
  await page.getByText('This topic is read-only').waitFor();
  await page.goto('/#/mirrors');
  await page.getByRole('link', { name: 'old' }).click();
  await page.getByText('the source no longer shows the topic').waitFor();
  for (const name of ['Rehearse', 'End rehearsal']) {
    await page.getByRole('button', { name, exact: true }).click();
    await page.getByRole('dialog').getByRole('textbox').fill('old');
    await page.getByRole('dialog').getByRole('button', { name }).click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
  }
  await page.getByRole('button', { name: 'Rehearse' }).waitFor();
  await page
    .getByRole('row', { name: /^orders/ })
    .getByRole('button', { name: 'Promote' })
    .click();
  await page.getByRole('dialog').getByRole('textbox').fill('orders');
  await page.getByRole('dialog').getByRole('button', { name: 'Promote' }).click();
  await page.getByText('Promoted 1 topic').waitFor();
  t.deepEqual(problems, []);
});
