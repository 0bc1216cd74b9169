/** Masks card numbers in the topic `payments` before they are stored. */
import { definePlugin } from 'callboard/plugin';

const CARD_NUMBER = /\b(?:\d{4}[ -]?){3}(\d{4})\b/g;

export default definePlugin({
  name: 'redact',
  intercept: {
    topics: 'payments',
    onFailure: 'closed',
    handle(record, context) {
      const text = record.text() ?? '';
      const value = text.replace(CARD_NUMBER, '****$1');
      if (value === text) return {};
      context.count('redacted');
      return { value, headers: { redacted: 'true' } };
    },
  },
});
