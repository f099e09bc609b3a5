// docs/alerts.yml is the one place where the alerts are written.
{
  prometheusAlerts+:: std.parseYaml(
    std.strReplace(importstr '../alerts.yml', ') > 600\n', ') > %d\n' % $._config.destinationBehindSeconds)
  ),
}
