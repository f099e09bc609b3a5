{
  _config+:: {
    // Selects the nodes of one cluster by the dashboard's variables. Where a label does not exist, its variable is empty.
    highlanderSelector: 'job=~"$job", cluster=~"$cluster", namespace=~"$namespace"',

    // The age of a backlog at which HighlanderDestinationBehind fires.
    destinationBehindSeconds: 600,

    dashboardNamePrefix: 'highlander',
    dashboardTags: ['highlander'],
    dashboardRefresh: '10s',
    dashboardPeriod: 'now-1h',
  },
}
