// Plain jsonnet: the dashboard needs no library.
local legend = { showLegend: true, displayMode: 'list', placement: 'bottom', calcs: [] };
local datasource = { type: 'prometheus', uid: '${datasource}' };

// target is a query with its legend. $S in the query stands for the selector of the cluster.
local target(config, expr, legend='', extra={}) = {
  datasource: datasource,
  expr: std.strReplace(expr, '$S', config.highlanderSelector),
  legendFormat: legend,
} + extra;

// panel needs a place: layout gives it one. empty says why there may be nothing to see; Grafana shows it then.
local panel(type, title, targets, unit='short', width=12, height=8, empty=null, description=null) = {
  type: type,
  title: title,
  datasource: datasource,
  targets: [targets[i] { refId: std.char(65 + i) } for i in std.range(0, std.length(targets) - 1)],
  gridPos: { w: width, h: height },
  fieldConfig: {
    defaults: { unit: unit } + (if empty == null then {} else { noValue: empty }),
    overrides: [],
  },
  options: {},
} + (if description == null then {} else { description: description });

local graph(title, targets, unit='short', width=12, height=8, empty=null, description=null, stack=false) =
  panel('timeseries', title, targets, unit, width, height, empty, description) {
    fieldConfig+: { defaults+: {
      color: { mode: 'palette-classic' },
      min: 0,
      custom: { lineWidth: 1, fillOpacity: 10, showPoints: 'never' } + (if stack then { stacking: { mode: 'normal' } } else {}),
    } },
    options: { legend: legend, tooltip: { mode: 'multi', sort: 'desc' } },
  };

// stat shows the present value. With a range query, Grafana would go on showing the last value of nodes that are dead. Its
// query must have a result while all is well, because none is shown in red, as the text missing.
local stat(title, targets, unit='short', width=4, steps=[{ color: 'green', value: null }], missing='no node responds', mappings=[]) =
  panel('stat', title, [t { instant: true, range: false } for t in targets], unit, width, 4) {
    fieldConfig+: { defaults+: {
      color: { mode: 'thresholds' },
      thresholds: { mode: 'absolute', steps: steps },
      mappings: mappings + [{ type: 'special', options: { match: 'null', result: { text: missing, color: 'red' } } }],
    } },
    options: {
      colorMode: 'value',
      graphMode: 'none',
      textMode: 'auto',
      justifyMode: 'auto',
      orientation: 'auto',
      wideLayout: true,
      showPercentChange: false,
      percentChangeColorMode: 'standard',
      reduceOptions: { calcs: ['lastNotNull'] },
    },
  };

// timeline shows states over time, one line for each series; states are [value, text, colour].
local timeline(title, targets, states, width=24, height=8, empty=null, description=null) =
  panel('state-timeline', title, targets, 'short', width, height, empty, description) {
    fieldConfig+: { defaults+: {
      // The panel's default is a continuous color scheme, for which Grafana shows no legend.
      color: { mode: 'fixed', fixedColor: 'text' },
      custom: { fillOpacity: 80, lineWidth: 0 },
      mappings: [{ type: 'value', options: { [state[0]]: { text: state[1], color: state[2] } for state in states } }],
    } },
    options: { showValue: 'never', mergeValues: true, rowHeight: 0.9, legend: legend, tooltip: { mode: 'single', sort: 'none' } },
  };

// table shows present values, one row for each tenant and group. columns are [title, target, unit, value mappings].
local table(title, columns, empty, description) =
  local targets = [c[1] { instant: true, range: false, format: 'table' } for c in columns];
  panel('table', title, targets, 'short', 24, 8, empty, description) {
    transformations: [
      { id: 'merge', options: {} },
      { id: 'organize', options: {
        excludeByName: { Time: true },
        renameByName: { group: 'site' } + { ['Value #' + std.char(65 + i)]: columns[i][0] for i in std.range(0, std.length(columns) - 1) },
      } },
    ],
    fieldConfig+: { overrides: [
      {
        matcher: { id: 'byName', options: c[0] },
        properties: [{ id: 'unit', value: c[2] }, { id: 'mappings', value: c[3] }, { id: 'noValue', value: '-' }],
      }
      for c in columns
    ] + [{ matcher: { id: 'byName', options: 'tenant' }, properties: [{ id: 'noValue', value: '-' }] }] },
    options: { sortBy: [{ displayName: columns[0][0], desc: true }] },
  };

local row(title) = { type: 'row', title: title, collapsed: false, panels: [], gridPos: { w: 24, h: 1 } };

// layout puts panels side by side as long as they fit into the 24 columns.
local layout(panels) = std.foldl(
  function(done, p)
    local fits = done.x + p.gridPos.w <= 24;
    local x = if fits then done.x else 0;
    local y = if fits then done.y else done.y + done.height;
    {
      panels: done.panels + [p { id: std.length(done.panels) + 1, gridPos+: { x: x, y: y } }],
      x: x + p.gridPos.w,
      y: y,
      height: if fits then std.max(done.height, p.gridPos.h) else p.gridPos.h,
    },
  panels,
  { panels: [], x: 0, y: 0, height: 0 }
).panels;

local variable(name, label, type, query, extra={}) = { name: name, label: label, type: type, query: query } + extra;

local labelVariable(name, label, selector) =
  variable(name, label, 'query', 'label_values(highlander_build_info%s, %s)' % [selector, name], { datasource: datasource, refresh: 2, sort: 1 });

// once takes one node's value of a metric that is the same on all nodes. It names the labels to keep, because nodes can
// differ in any others, such as pod. With instance among the labels, it takes each node's own value once, even if
// several Prometheus shards scrape that node.
local once(labels, expr) = 'max by (cluster, namespace, job, %s) (%s)' % [labels, expr];

// rateOnce is the rate of a counter, taken once in the same way.
local rateOnce(labels, metric) = once(labels, 'rate(%s{$S}[$__rate_interval])' % metric);

// A counter with the label reason begins with its first event, which rate() and increase() do not see. So a series that is
// new on a node which was scraped before counts with its whole value.
local newSeries(metric) = '(%s{$S} unless %s{$S} offset $__rate_interval)' % [metric, metric];
local nodeBefore = 'highlander_raft_leader{$S} offset $__rate_interval';

local increaseByReason(labels, metric) = once(
  labels + ', reason',
  '%s and ignoring (%s, reason) %s or increase(%s{$S}[$__rate_interval])' % [newSeries(metric), labels, nodeBefore, metric]
);

local rateByReason(labels, metric) = once(
  labels + ', reason',
  '%s / ignoring (%s, reason) group_left () (timestamp(highlander_raft_leader{$S}) - timestamp(%s)) or rate(%s{$S}[$__rate_interval])'
  % [newSeries(metric), labels, nodeBefore, metric]
);

// orZero is 0 where a node responds and expr has no result, as before the first write.
local orZero(expr) = '%s or 0 * max(highlander_build_info{$S})' % expr;

// witnesses selects the nodes that are witnesses.
local witnesses = 'highlander_node_witness{$S} == 1';

// bySite takes one node's value of what a site has reported.
local bySite(metric) = 'max by (tenant, group) (highlander_site_%s{$S})' % metric;

// never stands for +Inf seconds, which a value mapping cannot name.
local never = 1e9;

{
  grafanaDashboards+:: {
    local config = $._config,
    local q(expr, legend='', extra={}) = target(config, expr, legend, extra),

    'highlander.json': {
      uid: 'highlander',
      title: config.dashboardNamePrefix,
      tags: config.dashboardTags,
      refresh: config.dashboardRefresh,
      time: { from: config.dashboardPeriod, to: 'now' },
      timezone: 'browser',
      schemaVersion: 39,
      editable: true,
      graphTooltip: 1,
      links: [],
      annotations: { list: [] },
      templating: { list: [
        variable('datasource', 'Data source', 'datasource', 'prometheus'),
        labelVariable('job', 'Job', ''),
        labelVariable('cluster', 'Cluster', '{job=~"$job"}'),
        labelVariable('namespace', 'Namespace', '{job=~"$job", cluster=~"$cluster"}'),
      ] },

      panels: layout([
        row('Now'),
        stat('Problems',
             [q('sum(%s)' % once('kind, severity', 'highlander_problem{$S}'))],
             steps=[{ color: 'green', value: null }, { color: 'orange', value: 1 }]),
        stat('Samples waiting', [q(orZero('sum(%s)' % once('destination', 'highlander_destination_backlog_samples{$S}')))]),
        // The log of a witness grows only while a full node is down, so only then can it be the minimum.
        stat('Disk full in',
             [q('clamp_max(min(highlander_storage_time_to_full_seconds{$S}), %d)' % never)],
             unit='s',
             steps=[{ color: 'red', value: null }, { color: 'orange', value: 6 * 3600 }, { color: 'green', value: 48 * 3600 }],
             mappings=[{ type: 'value', options: { ['%d' % never]: { text: 'no backlog grows', color: 'green' } } }]),
        stat('Samples in', [q(orZero('sum(%s)' % rateOnce('tenant, group', 'highlander_group_samples_accepted_total')))], unit='cps'),
        stat('Groups', [q(orZero('count(%s)' % once('tenant, group', 'highlander_source_current{$S}')))]),
        stat('Nodes that may still fail',
             [q('max(highlander_cluster_failures_tolerated{$S})')],
             steps=[{ color: 'red', value: null }, { color: 'orange', value: 0 }, { color: 'green', value: 1 }],
             missing='no leader'),
        timeline('Problems over time',
                 [q('max by (kind) (highlander_problem{$S} > bool 0) > 0', '{{kind}}')],
                 [['1', 'yes', 'orange']],
                 height=6,
                 empty='no problems',
                 description='The runbook in docs/runbook.md has a paragraph for each kind.'),

        row('Sources'),
        timeline('Current source',
                 [q('max by (tenant, group, source) (highlander_source_current{$S})', '{{tenant}} {{group}} {{source}}')],
                 [['0', 'standby', 'text'], ['1', 'current', 'blue']]),
        graph('Samples accepted, by group', [q('topk(20, sum by (tenant, group) (%s))' % rateOnce('tenant, group', 'highlander_group_samples_accepted_total'),
                                               '{{tenant}} {{group}}')], unit='cps', stack=true),
        graph('Switchovers, by reason', [q('sum by (group, reason) (%s)' % increaseByReason('tenant, group', 'highlander_group_switchovers_total'), '{{group}}: {{reason}}')]),
        graph('Saved by deduplication',
              [q('1 - sum(%s) / (sum(%s) > 0)' % [rateOnce('tenant, group', 'highlander_group_samples_%s_total' % way) for way in ['out', 'in']], 'saved')],
              unit='percentunit'),
        graph('Samples in and out',
              [q('sum(%s)' % rateOnce('tenant, group', 'highlander_group_samples_in_total'), 'came in from all sources'),
               q('sum(%s)' % rateOnce('tenant, group', 'highlander_group_samples_out_total'), 'kept for delivery')],
              unit='cps'),
        graph('Standby samples withheld, by reason',
              [q('sum by (group, reason) (%s) > 0' % rateByReason('tenant, group', 'highlander_group_standby_samples_withheld_total'),
                 '{{group}}: {{reason}}')],
              unit='cps',
              width=24,
              empty='none was withheld',
              description='Samples that only a standby had, and that were withheld because storing them could produce wrong data.'),
        graph('Samples filled, by source',
              [q('topk(20, sum by (tenant, group, source) (%s)) > 0' % rateOnce('tenant, group, source', 'highlander_source_samples_filled_total'),
                 '{{tenant}} {{group}} {{source}}')],
              unit='cps',
              empty='none was filled',
              description='Samples of a standby that were stored because the current source had missed them.'),
        graph('Scrapes that no source had',
              [q('sum(%s)' % once('instance', 'increase(highlander_fill_missed_scrapes_total{$S}[$__rate_interval])'), 'scrapes')]),
        graph('Samples rejected, by reason',
              [q('sum by (group, reason) (%s)' % rateByReason('tenant, group', 'highlander_group_samples_rejected_total'), '{{group}}: {{reason}}')],
              unit='cps',
              empty='none was rejected'),
        graph('Age of the newest sample', [q('time() - max by (tenant, group, source) (highlander_source_newest_sample_timestamp_seconds{$S} > 0)',
                                             '{{tenant}} {{group}} {{source}}')], unit='s'),

        row('Destinations'),
        graph('Samples in the backlog', [q('max by (destination) (highlander_destination_backlog_samples{$S})', '{{destination}}')]),
        graph('Age of the backlog', [q('max by (destination) (highlander_destination_backlog_age_seconds{$S})', '{{destination}}')], unit='s'),
        graph('Samples delivered', [q('sum by (destination) (%s)' % rateOnce('destination', 'highlander_destination_samples_delivered_total'), '{{destination}}')], unit='cps'),
        graph('Samples dropped, by reason', [q('sum by (destination, reason) (%s)' % rateByReason('destination', 'highlander_destination_samples_dropped_total'),
                                               '{{destination}}: {{reason}}')], unit='cps', empty='none was dropped'),
        graph('Refused series', [q('max by (destination, reason) (highlander_destination_refused_series{$S})', '{{destination}}: {{reason}}')]),
        graph('Dead letters, in samples', [q('max by (destination) (highlander_destination_dead_letter_samples{$S})', '{{destination}}')]),

        row('Remote sites'),
        table('Sites',
              [
                ['problems', q('sum by (tenant, group) (%s) or 0 * %s' % [once('tenant, group, kind, severity', 'highlander_site_problem{$S}'), bySite('nodes')]), 'short', []],
                ['state', q('max by (tenant, group) (highlander_group_silent{$S}) and %s' % bySite('nodes')), 'short', [
                  { type: 'value', options: { '0': { text: 'sending' }, '1': { text: 'silent' } } },
                ]],
                ['last report', q('time() - ' + bySite('report_timestamp_seconds')), 's', []],
                ['nodes', q(bySite('nodes')), 'short', []],
                ['nodes up', q(bySite('nodes_up')), 'short', []],
                ['backlog', q(bySite('backlog_seconds')), 's', []],
                ['disk full in', q('%s < %d' % [bySite('time_to_full_seconds'), never]), 's', []],
                ['outage covered', q(bySite('outage_covered_seconds')), 's', []],
              ],
              empty='no site reports to this cluster',
              description='What each site last reported. "disk full in" assumes that a site without a link keeps running.'),
        timeline('Problems of sites',
                 [q('max by (tenant, group, kind) (highlander_site_problem{$S} > bool 0)', '{{tenant}} {{group}}: {{kind}}')],
                 [['1', 'yes', 'orange']],
                 height=6,
                 empty='no site reports a problem'),

        row('Latency'),
        graph('Write latency, p99 and p50', [
          q('histogram_quantile(%s, sum by (le) (rate(highlander_ingest_request_duration_seconds_bucket{$S}[$__rate_interval])))' % share, share)
          for share in ['0.99', '0.5']
        ], unit='s'),
        graph('Writes, by status',
              [q('sum by (code) (%s)' % rateOnce('instance, code', 'highlander_ingest_request_duration_seconds_count'), '{{code}}')],
              unit='reqps',
              stack=true,
              description='204: accepted. 202: buffered for a standby. 503: sent again by Prometheus.'),
        graph('Destination latency, p99', [
          q('histogram_quantile(0.99, sum by (le, destination) (rate(highlander_egress_send_duration_seconds_bucket{$S}[$__rate_interval])))', '{{destination}}'),
        ], unit='s'),
        graph('Log fsync latency, p99', [
          q('histogram_quantile(0.99, sum by (le, instance) (rate(highlander_wal_fsync_duration_seconds_bucket{$S}[$__rate_interval])))', '{{instance}}'),
        ], unit='s'),

        row('Nodes'),
        timeline('Reachable nodes',
                 [q('max by (node) (highlander_cluster_node_reachable{$S})', '{{node}}')],
                 [['0', 'down', 'red'], ['1', 'up', 'green']],
                 width=12),
        timeline('Leader',
                 [q('max by (instance) (2 * (%s) or highlander_raft_leader{$S})' % witnesses, '{{instance}}')],
                 [['0', 'follower', 'text'], ['1', 'leader', 'blue'], ['2', 'witness', 'purple']],
                 width=12),
        graph('Log on disk', [
          q('max by (instance) (highlander_wal_bytes{$S})', '{{instance}}'),
          q('min(highlander_storage_max_bytes{$S} unless %s)' % witnesses, 'storage.max_bytes'),
          q('min(highlander_storage_max_bytes{$S} and %s)' % witnesses, 'storage.max_bytes of the witness'),
        ], unit='bytes'),
        graph('Free disk space', [q('min by (instance) (highlander_storage_free_bytes{$S})', '{{instance}}')], unit='bytes'),
        graph('Standby buffer', [q('max by (instance) (highlander_standby_buffer_bytes{$S})', '{{instance}}')], unit='bytes'),
        graph('Memory', [q('max by (instance) (process_resident_memory_bytes{$S})', '{{instance}}')], unit='bytes'),
      ]),
    },
  },
}
