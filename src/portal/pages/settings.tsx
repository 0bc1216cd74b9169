/** The settings with which this node runs. */
import type { SettingReport } from '../../admin/routes/settings.ts';
import { Facts, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';

export const SettingsPage = () => (
  <Page
    title="Settings"
    about="This node reads them at start-up. Topics and queues are changed on their own pages."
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
            ['Flag', setting.flag],
            ['Variable', setting.environment],
          ]}
        />
      )}
      columns={[
        ['Setting', ({ key }) => key, 'code'],
        [
          'Value',
          (setting) => (setting.value === setting.default ? setting.value : <strong>{setting.value}</strong>),
          'code',
        ],
        ['Description', ({ description }) => <span class="muted">{description}</span>, 'text'],
      ]}
    />
  </Page>
);
