/** Counts the views of each page per minute. Each window is an actor, whose key is the minute and the page. */
import { defineActors } from 'callboard/plugin';

const MINUTE = 60_000;
const GRACE = 5_000;

const minuteOf = (timestamp: number): number => timestamp - (timestamp % MINUTE);

export default defineActors({
  name: 'views',
  from: { topics: 'page-views', key: (view) => `${minuteOf(view.timestamp)} ${view.text()}` },
  initial: () => ({ page: '', minute: 0, views: 0 }),
  receive(view, self) {
    const minute = minuteOf(view.timestamp);
    self.state = { page: String(view.text()), minute, views: self.state.views + 1 };
    // In a backlog the minute is long over, and the window must wait for its other views.
    self.setAlarm(new Date(Math.max(minute + MINUTE, self.now()) + GRACE));
  },
  alarm(self) {
    self.publish({ topic: 'views-per-minute', key: self.state.page, value: JSON.stringify(self.state) });
    self.delete();
  },
});
