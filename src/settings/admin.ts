/** The settings of the admin API, labelled metrics and alerts. */
import { checkName, isInternal } from '../model/topics/topic.ts';
import { boolean, integer, list, matchingOrEmpty, secretSetting, setting, time } from './parsers.ts';

export const adminRules = {
  'admin.api': setting(
    'Serve the admin API, the portal and the manual. Health checks and metrics are always served.',
    boolean,
    true,
  ),
  'admin.allowedHosts': setting(
    'Host names under which the admin API is reached, besides localhost and IP addresses. Required for other names unless auth.enabled is on.',
    list('host names, or *', (name) => /^([\w.-]+|\*)$/.test(name)),
    '',
  ),
  'metrics.seriesMax': setting(
    'Maximum series of each labelled metric. Further ones are combined as "(other)".',
    integer(1, 10_000),
    1_000,
  ),
  'alerts.enabled': setting('Evaluate the alert rules.', boolean, true),
  'alerts.intervalMs': setting('Time between evaluations of the alert rules.', time(100, 3_600_000), 15_000),
  'alerts.webhook': secretSetting(
    'URL that receives a JSON POST when an alert fires or clears.',
    matchingOrEmpty('an http or https URL', (url) => /^https?:\/\//.test(url) && URL.canParse(url)),
  ),
  'alerts.topic': setting(
    'Topic that receives a JSON message when an alert fires or clears.',
    matchingOrEmpty('a topic name', (name) => checkName('topic', name).ok && !isInternal(name)),
    '',
  ),
} as const;
