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
local panel(type, title, description, targets, unit, width, height, empty=null) = {
  type: type,
  title: title,
  description: description,
  datasource: datasource,
  targets: [targets[i] { refId: std.char(65 + i) } for i in std.range(0, std.length(targets) - 1)],
  gridPos: { w: width, h: height },
  fieldConfig: {
    defaults: { unit: unit } + (if empty == null then {} else { noValue: empty }),
    overrides: [],
  },
  options: {},
};

local graph(title, description, targets, unit='short', empty=null, stack=false) =
  panel('timeseries', title, description, targets, unit, 12, 8, empty) {
    fieldConfig+: { defaults+: {
      color: { mode: 'palette-classic' },
      min: 0,
      custom: { lineWidth: 1, fillOpacity: 10, showPoints: 'never' } + (if stack then { stacking: { mode: 'normal' } } else {}),
    } },
    options: { legend: legend, tooltip: { mode: 'multi', sort: 'desc' } },
  };

// mapping shows values as texts; states are [value, text, colour].
local mapping(states) = { type: 'value', options: { [state[0]]: { text: state[1], color: state[2] } for state in states } };

// stat shows the present value. With a range query, Grafana would go on showing the last value of nodes that are dead. Its
// query must have a result while all is well, because none is shown in red, as the text missing. steps are [from, colour].
local stat(title, description, targets, steps, unit='short', missing='no node responds', states=[]) =
  panel('stat', title, description, [t { instant: true, range: false } for t in targets], unit, 4, 4) {
    fieldConfig+: { defaults+: {
      color: { mode: 'thresholds' },
      thresholds: { mode: 'absolute', steps: [{ value: step[0], color: step[1] } for step in steps] },
      mappings: (if states == [] then [] else [mapping(states)]) + [{ type: 'special', options: { match: 'null', result: { text: missing, color: 'red' } } }],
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

// timeline shows states over time, one line for each series.
local timeline(title, description, targets, states, width=12, height=8, empty=null) =
  panel('state-timeline', title, description, targets, 'short', width, height, empty) {
    fieldConfig+: { defaults+: {
      // The panel's default is a continuous color scheme, for which Grafana shows no legend.
      color: { mode: 'fixed', fixedColor: 'text' },
      custom: { fillOpacity: 80, lineWidth: 0 },
      mappings: [mapping(states)],
    } },
    options: { showValue: 'never', mergeValues: true, rowHeight: 0.9, legend: legend, tooltip: { mode: 'single', sort: 'none' } },
  };

// table shows present values, one row for each tenant and group. columns are [title, target, unit, value mappings].
local table(title, columns, empty, description) =
  local targets = [c[1] { instant: true, range: false, format: 'table' } for c in columns];
  panel('table', title, description, targets, 'short', 24, 8, empty) {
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

// nodeRate is the rate of a counter that each node keeps for itself, added up.
local nodeRate(label, metric) = 'sum by (%s) (%s)' % [label, once('instance, ' + label, 'rate(%s{$S}[$__rate_interval])' % metric)];

// A node that joins or restarts reads the log, so its copy of a replicated counter jumps, and rate() would show old events as
// new ones. So the highest value of all nodes is taken before the difference.
local now(labels, metric) = 'max by (%s) (%s{$S})' % [labels, metric];
local before(labels, metric) = 'max by (%s) (max_over_time(%s{$S}[$__rate_interval] offset $__rate_interval))' % [labels, metric];
local increase(labels, metric) = 'clamp_min(%s - %s, 0)' % [now(labels, metric), before(labels, metric)];

// A counter with the label reason begins with its first event. So a new series counts with its whole value, unless its group or
// destination is new too, as after a rename. owner is a metric that every group or destination has.
local increaseByReason(labels, metric, owner) = '(%s or %s and on (%s) %s)' % [
  increase(labels + ', reason', metric),
  now(labels + ', reason', metric),
  labels,
  before(labels, owner),
];

// perSecond divides an increase by the time between its two scrapes.
local perSecond(expr) = '%s / scalar(max(timestamp(highlander_raft_leader{$S})) - max(timestamp(highlander_raft_leader{$S} offset $__rate_interval)))' % expr;

local accepted = 'highlander_group_samples_accepted_total';
local delivered = 'highlander_destination_samples_delivered_total';

// orElse is a constant where a node responds and expr has no result.
local orElse(expr, value) = '%s or %d + 0 * max(highlander_build_info{$S})' % [expr, value];

// Only nodes that have the leader's view export this metric. The others know neither the state nor the age of a backlog.
local fromLeader(expr) = '%s and on (instance) highlander_cluster_failures_tolerated{$S}' % expr;
local lag = fromLeader('highlander_destination_lag_seconds{$S}');
local link = fromLeader('(2 * highlander_destination_failing{$S} + highlander_destination_blocked{$S} + highlander_destination_paused{$S})');
local linkStates = [['0', 'up', 'green'], ['1', 'paused', 'text'], ['2', 'down', 'orange'], ['3', 'refused', 'red']];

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
        stat('Link',
             'The state of the worst destination. "down" usually ends without you. "refused", as for a wrong password, does not.',
             [q('max(%s)' % link)],
             [[null, 'green']],
             missing='no leader',
             states=linkStates),
        stat('Behind by',
             'The age of the oldest backlog, not counting batch_send_deadline.',
             [q('max(%s)' % lag)],
             [[null, 'green'], [config.destinationBehindSeconds, 'orange']],
             unit='s',
             missing='no leader'),
        // The comparison removes NaN. The log of a witness grows only while a full node is down.
        stat('Disk lasts',
             'How long the destinations can be down from now on, until a log is full or a backlog reaches max_backlog_bytes.',
             [q(orElse(
               'min(highlander_storage_outage_covered_seconds{$S} >= 0 unless %s or highlander_storage_time_to_full_seconds{$S} < %d and %s)'
               % [witnesses, never, witnesses],
               -1
             ))],
             [[null, 'red'], [6 * 3600, 'orange'], [48 * 3600, 'green']],
             unit='s',
             states=[['-1', 'not known yet', 'text']]),
        stat('Backlog too old in',
             'How long the oldest samples can still wait, by sample_age_limit and out_of_order_time_window.',
             [q(orElse('min(%s)' % fromLeader('highlander_destination_time_to_too_old_seconds{$S}'), -1))],
             [[null, 'red'], [1800, 'green']],
             unit='s',
             states=[['-1', 'no known limit', 'text']]),
        stat('Open gaps',
             'Periods that are missing from a storage. `highlander gap list` shows them, and how to refill them.',
             [q('max(%s)' % fromLeader('highlander_gaps{$S, state="open"}'))],
             [[null, 'green'], [1, 'orange']],
             missing='no leader'),
        stat('Not verified for',
             'The time since the end of the period for which `highlander verify` has found the storages complete.',
             [q(orElse('-2 * max(highlander_verify_findings{$S} > bool 0) < 0 or time() - min(%s > 0)'
                       % now('destination', 'highlander_verify_proven_timestamp_seconds'), -1))],
             [[null, 'green'], [48 * 3600, 'orange']],
             unit='s',
             states=[['-1', 'never verified', 'text'], ['-2', 'has findings', 'orange']]),
        stat('Problems',
             '`highlander status` and the status page show what to do about each problem.',
             [q('sum(%s)' % once('kind, severity', 'highlander_problem{$S}'))],
             [[null, 'green'], [1, 'orange']]),
        stat('Nodes that may still fail',
             'At 0, writes stop if another node fails.',
             [q('max(highlander_cluster_failures_tolerated{$S})')],
             [[null, 'red'], [0, 'orange'], [1, 'green']],
             missing='no leader'),
        timeline('Problems over time',
                 'The runbook, which every node serves at /runbook, has an entry for each kind.',
                 [q('max by (kind) (highlander_problem{$S} > bool 0) > 0', '{{kind}}')],
                 [['1', 'yes', 'orange']],
                 width=16,
                 height=4,
                 empty='no problems'),

        row('Destinations'),
        timeline('Link over time',
                 '`highlander destination history` lists the outages with their causes.',
                 [q('max by (destination) (%s)' % link, '{{destination}}')],
                 linkStates),
        graph('Behind over time',
              'The age of each backlog. If it keeps growing while the link is up, the link or the storage is too slow.',
              [q('max by (destination) (%s)' % lag, '{{destination}}')],
              unit='s'),
        graph('Bytes on the link',
              'Compressed bodies of delivered requests, without headers and retries. Compare them with the capacity of the link.',
              [q(nodeRate('destination', 'highlander_egress_sent_bytes_total'), '{{destination}}')],
              unit='Bps',
              empty='nothing was delivered'),
        graph('Samples delivered',
              'While a regrouped backlog crosses a slow link, this can be 0 for minutes.',
              [q(perSecond(increase('destination', delivered)), '{{destination}}')],
              unit='cps'),
        graph('Samples dropped, by reason',
              'Accepted samples that did not reach the storage. "Samples dropped" in the runbook explains each reason.',
              [q(perSecond(increaseByReason('destination', 'highlander_destination_samples_dropped_total', delivered)),
                 '{{destination}}: {{reason}}')],
              unit='cps',
              empty='none was dropped'),
        graph('Dead letters, in samples',
              'Samples that the storage has refused. `highlander dead-letter list` shows why.',
              [q('max by (destination) (%s)' % fromLeader('highlander_destination_dead_letter_samples{$S}'), '{{destination}}')]),

        row('Sources'),
        timeline('Current source',
                 'The server of each group whose samples are stored. `highlander source history` explains each change.',
                 [q('max by (tenant, group, source) (%s)' % fromLeader('highlander_source_current{$S}'), '{{tenant}} {{group}} {{source}}')],
                 [['0', 'standby', 'text'], ['1', 'current', 'blue']]),
        graph('Switchovers, by reason',
              'Frequent switchovers mean that a server keeps stopping, or cannot reach the nodes.',
              [q('sum by (group, reason) %s' % increaseByReason('tenant, group', 'highlander_group_switchovers_total', accepted),
                 '{{group}}: {{reason}}')]),
        graph('Samples accepted, by group',
              'The 20 largest groups. After a sudden rise, `highlander top` shows the largest jobs and metrics.',
              [q('topk(20, %s)' % perSecond(increase('tenant, group', accepted)), '{{tenant}} {{group}}')],
              unit='cps',
              stack=true),
        graph('Age of the newest sample',
              'If this grows beyond a few scrape intervals, the server has stopped, or cannot send fast enough.',
              [q('time() - max by (tenant, group, source) (highlander_source_newest_sample_timestamp_seconds{$S} > 0)',
                 '{{tenant}} {{group}} {{source}}')],
              unit='s'),
        graph('Samples rejected, by reason',
              'Invalid samples, which are lost. Fix the target or the rule that produces them.',
              [q(perSecond('sum by (group, reason) %s' % increaseByReason('tenant, group', 'highlander_group_samples_rejected_total', accepted)),
                 '{{group}}: {{reason}}')],
              unit='cps',
              empty='none was rejected'),
        graph('Writes, by status',
              '204: accepted. 202: buffered for a standby. 503: Prometheus retries it. 4xx: Prometheus drops it.',
              [q(nodeRate('code', 'highlander_ingest_request_duration_seconds_count'), '{{code}}')],
              unit='reqps',
              stack=true),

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
                 '`highlander status` at the site shows the details, and what to do.',
                 [q('max by (tenant, group, kind) (highlander_site_problem{$S} > bool 0)', '{{tenant}} {{group}}: {{kind}}')],
                 [['1', 'yes', 'orange']],
                 width=24,
                 height=6,
                 empty='no site reports a problem'),

        row('Nodes'),
        timeline('Reachable nodes',
                 'Whether each node responds to the leader. Start or replace a node that is down.',
                 [q('max by (node) (highlander_cluster_node_reachable{$S})', '{{node}}')],
                 [['0', 'down', 'red'], ['1', 'up', 'green']]),
        timeline('Leader',
                 'Frequent changes point to a shortage of CPU, or to packet loss between the nodes.',
                 [q('max by (instance) (2 * (%s) or highlander_raft_leader{$S})' % witnesses, '{{instance}}')],
                 [['0', 'follower', 'text'], ['1', 'leader', 'blue'], ['2', 'witness', 'purple']]),
        graph('Log on disk', 'The log holds the backlogs. If one nears storage.max_bytes, raise that limit.', [
          q('max by (instance) (highlander_wal_bytes{$S})', '{{instance}}'),
          q('min(highlander_storage_max_bytes{$S} unless %s)' % witnesses, 'storage.max_bytes'),
          q('min(highlander_storage_max_bytes{$S} and %s)' % witnesses, 'storage.max_bytes of the witness'),
        ], unit='bytes', empty='no node responds'),
        graph('Free disk space',
              'Other files on the same volume shorten the outage that a node can buffer.',
              [q('min by (instance) (highlander_storage_free_bytes{$S})', '{{instance}}')],
              unit='bytes'),
        graph('Log fsync latency, p99', 'Every write waits for the disks of a majority. Replace a disk that stays slow.', [
          q('histogram_quantile(0.99, sum by (le, instance) (rate(highlander_wal_fsync_duration_seconds_bucket{$S}[$__rate_interval])))', '{{instance}}'),
        ], unit='s'),
        graph('Memory',
              'Compare it with the memory limit of the nodes. The leader needs more while it sends a backlog.',
              [q('max by (instance) (process_resident_memory_bytes{$S})', '{{instance}}')],
              unit='bytes'),
      ]),
    },
  },
}
