/** Logs in users named `device-*` without accounts. A password is the hex HMAC-SHA256 of the name under DEVICE_SECRET. */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { definePlugin } from 'callboard/plugin';

const secret = process.env.DEVICE_SECRET;
if (!secret) throw new Error('set DEVICE_SECRET to the key from which device passwords are derived');

export default definePlugin({
  name: 'device-login',
  authenticate(login) {
    if (login.type !== 'password' || !login.user.startsWith('device-')) return undefined;
    const expected = createHmac('sha256', secret).update(login.user).digest();
    const given = Buffer.from(login.password, 'hex');
    return given.length === expected.length && timingSafeEqual(given, expected) ? { user: login.user } : undefined;
  },
});
