/** This node's settings, of which the live ones can be changed for the whole cluster. */
import type { SettingReport } from '../../admin/routes/settings.ts';
import { editSeen, path, request } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Badge, Facts, Page } from '../components/layout.tsx';
import { settingField } from '../components/settings-table.tsx';
import { PagedTable } from '../components/table.tsx';

const isTopicDefault = (key: string): boolean => key.startsWith('topics.') && !/autoCreate|partitions/.test(key);

function effectOf({ key, applies }: SettingReport): string {
  if (applies === 'new connections') return 'It applies to new connections on every node.';
  return `It applies to every node at once.${isTopicDefault(key) ? ' Topics without a value of their own follow it, which can delete messages.' : ''}`;
}

const actions = (setting: SettingReport) => {
  const { key, value, allowed, applies, from } = setting;
  const url = path`/settings/${key}`;
  const isDefault = isTopicDefault(key);
  if (applies === 'restart') return <span class="muted">needs a restart</span>;
  return (
    <>
      {from === 'cluster' && (
        <Action
          label="Unset"
          title={`Unset ${key}`}
          dryRun={isDefault ? () => request('DELETE', `${url}?dryRun=true`) : undefined}
          run={() => request('DELETE', url)}
        >
          Each node returns to the value that it started with.
        </Action>
      )}
      <Action
        label="Edit"
        title={`Edit ${key}`}
        fields={[settingField(key, value, allowed)]}
        dryRun={isDefault ? (values) => request('PUT', url, { ...values, dryRun: true }) : undefined}
        run={(values) => editSeen('PUT', url, values, setting.version)}
      >
        {effectOf(setting)}
      </Action>
    </>
  );
};

const shown = ({ value, from, ...setting }: SettingReport) => (
  <>
    {value === setting.default ? value : <strong>{value}</strong>}{' '}
    {from === 'cluster' && <Badge tone="accent">changed</Badge>}
  </>
);

export const SettingsPage = () => (
  <Page
    title="Settings"
    about="The values on this node. Topics and queues are changed on their own pages."
    actions={<a href="api/v1/openapi.json">OpenAPI description</a>}
  >
    <PagedTable<SettingReport>
      url="/settings"
      noun="settings"
      rowKey={({ key }) => key}
      detail={(setting) => (
        <Facts
          of={[
            ['Value', setting.value],
            ['Default', setting.default],
            ['Accepts', setting.allowed],
            ['Flag', setting.flag],
            ['Variable', setting.environment],
          ]}
        />
      )}
      columns={[
        ['Setting', ({ key }) => key, 'code', 'key'],
        ['Value', shown, 'code', 'from'],
        ['Description', ({ description }) => <span class="muted">{description}</span>, 'text'],
        ['', actions, 'actions'],
      ]}
    />
  </Page>
);
