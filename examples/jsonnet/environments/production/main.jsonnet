local app = import 'app.libsonnet';

{
  web: app('web', image='nginx:1.27', replicas=3),
}
