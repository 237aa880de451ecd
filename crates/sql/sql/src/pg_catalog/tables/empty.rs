//! The `pg_catalog` tables that clients query but that are always empty, since Kanjo has no
//! triggers, policies, extensions and so on.

use super::table::{PG_CATALOG, Table};

/// The OID, name and column specification of each table.
const EMPTY: &[(u32, &str, &str)] = &[
    (1261, "pg_auth_members", "roleid:oid member:oid grantor:oid admin_option:bool"),
    (
        12_081,
        "pg_available_extensions",
        "name:name default_version:text installed_version:text comment:text",
    ),
    (
        2605,
        "pg_cast",
        "oid:oid castsource:oid casttarget:oid castfunc:oid castcontext:char castmethod:char",
    ),
    (
        2607,
        "pg_conversion",
        "oid:oid conname:name connamespace:oid conowner:oid conforencoding:int4 \
         contoencoding:int4 conproc:regproc condefault:bool",
    ),
    (2964, "pg_db_role_setting", "setdatabase:oid setrole:oid setconfig:_text"),
    (
        826,
        "pg_default_acl",
        "oid:oid defaclrole:oid defaclnamespace:oid defaclobjtype:char defaclacl:_aclitem",
    ),
    (
        2608,
        "pg_depend",
        "classid:oid objid:oid objsubid:int4 refclassid:oid refobjid:oid refobjsubid:int4 \
         deptype:char",
    ),
    (2609, "pg_description", "objoid:oid classoid:oid objsubid:int4 description:text"),
    (3501, "pg_enum", "oid:oid enumtypid:oid enumsortorder:float4 enumlabel:name"),
    (
        3466,
        "pg_event_trigger",
        "oid:oid evtname:name evtevent:name evtowner:oid evtfoid:oid evtenabled:char \
         evttags:_text",
    ),
    (
        3079,
        "pg_extension",
        "oid:oid extname:name extowner:oid extnamespace:oid extrelocatable:bool \
         extversion:text extconfig:_oid extcondition:_text",
    ),
    (
        2328,
        "pg_foreign_data_wrapper",
        "oid:oid fdwname:name fdwowner:oid fdwhandler:oid fdwvalidator:oid fdwacl:_aclitem \
         fdwoptions:_text",
    ),
    (
        1417,
        "pg_foreign_server",
        "oid:oid srvname:name srvowner:oid srvfdw:oid srvtype:text srvversion:text \
         srvacl:_aclitem srvoptions:_text",
    ),
    (3118, "pg_foreign_table", "ftrelid:oid ftserver:oid ftoptions:_text"),
    (12_010, "pg_group", "groname:name grosysid:oid grolist:_oid"),
    (2611, "pg_inherits", "inhrelid:oid inhparent:oid inhseqno:int4 inhdetachpending:bool"),
    (
        2612,
        "pg_language",
        "oid:oid lanname:name lanowner:oid lanispl:bool lanpltrusted:bool lanplcallfoid:oid \
         laninline:oid lanvalidator:oid lanacl:_aclitem",
    ),
    (
        12_073,
        "pg_locks",
        "locktype:text database:oid relation:oid page:int4 tuple:int2 virtualxid:text \
         transactionid:xid classid:oid objid:oid objsubid:int2 virtualtransaction:text \
         pid:int4 mode:text granted:bool fastpath:bool waitstart:timestamptz",
    ),
    (
        12_038,
        "pg_matviews",
        "schemaname:name matviewname:name matviewowner:name tablespace:name hasindexes:bool \
         ispopulated:bool definition:text",
    ),
    (
        2616,
        "pg_opclass",
        "oid:oid opcmethod:oid opcname:name opcnamespace:oid opcowner:oid opcfamily:oid \
         opcintype:oid opcdefault:bool opckeytype:oid",
    ),
    (
        2617,
        "pg_operator",
        "oid:oid oprname:name oprnamespace:oid oprowner:oid oprkind:char oprcanmerge:bool \
         oprcanhash:bool oprleft:oid oprright:oid oprresult:oid oprcom:oid oprnegate:oid \
         oprcode:regproc oprrest:regproc oprjoin:regproc",
    ),
    (2753, "pg_opfamily", "oid:oid opfmethod:oid opfname:name opfnamespace:oid opfowner:oid"),
    (
        3350,
        "pg_partitioned_table",
        "partrelid:oid partstrat:char partnatts:int2 partdefid:oid partattrs:int2vector \
         partclass:oidvector partcollation:oidvector partexprs:pg_node_tree",
    ),
    (
        12_018,
        "pg_policies",
        "schemaname:name tablename:name policyname:name permissive:text roles:_name cmd:text \
         qual:text with_check:text",
    ),
    (
        3256,
        "pg_policy",
        "oid:oid polname:name polrelid:oid polcmd:char polpermissive:bool polroles:_oid \
         polqual:pg_node_tree polwithcheck:pg_node_tree",
    ),
    (
        6104,
        "pg_publication",
        "oid:oid pubname:name pubowner:oid puballtables:bool pubinsert:bool pubupdate:bool \
         pubdelete:bool pubtruncate:bool pubviaroot:bool",
    ),
    (6237, "pg_publication_namespace", "oid:oid pnpubid:oid pnnspid:oid"),
    (
        6106,
        "pg_publication_rel",
        "oid:oid prpubid:oid prrelid:oid prqual:pg_node_tree prattrs:int2vector",
    ),
    (
        3541,
        "pg_range",
        "rngtypid:oid rngsubtype:oid rngmultitypid:oid rngcollation:oid rngsubopc:oid \
         rngcanonical:regproc rngsubdiff:regproc",
    ),
    (
        2618,
        "pg_rewrite",
        "oid:oid rulename:name ev_class:oid ev_type:char ev_enabled:char is_instead:bool \
         ev_qual:pg_node_tree ev_action:pg_node_tree",
    ),
    (12_023, "pg_rules", "schemaname:name tablename:name rulename:name definition:text"),
    (
        2224,
        "pg_sequence",
        "seqrelid:oid seqtypid:oid seqstart:int8 seqincrement:int8 seqmax:int8 seqmin:int8 \
         seqcache:int8 seqcycle:bool",
    ),
    (
        12_048,
        "pg_sequences",
        "schemaname:name sequencename:name sequenceowner:name data_type:regtype \
         start_value:int8 min_value:int8 max_value:int8 increment_by:int8 cycle:bool \
         cache_size:int8 last_value:int8",
    ),
    (
        1214,
        "pg_shdepend",
        "dbid:oid classid:oid objid:oid objsubid:int4 refclassid:oid refobjid:oid \
         deptype:char",
    ),
    (2396, "pg_shdescription", "objoid:oid classoid:oid description:text"),
    (
        12_222,
        "pg_stat_activity",
        "datid:oid datname:name pid:int4 leader_pid:int4 usesysid:oid usename:name \
         application_name:text client_addr:text client_hostname:text client_port:int4 \
         backend_start:timestamptz xact_start:timestamptz query_start:timestamptz \
         state_change:timestamptz wait_event_type:text wait_event:text state:text \
         backend_xid:xid backend_xmin:xid query_id:int8 query:text backend_type:text",
    ),
    (
        3381,
        "pg_statistic_ext",
        "oid:oid stxrelid:oid stxname:name stxnamespace:oid stxowner:oid stxstattarget:int4 \
         stxkeys:int2vector stxkind:_char stxexprs:pg_node_tree",
    ),
    (
        6100,
        "pg_subscription",
        "oid:oid subdbid:oid subskiplsn:text subname:name subowner:oid subenabled:bool \
         subbinary:bool substream:bool subtwophasestate:char subdisableonerr:bool \
         subconninfo:text subslotname:name subsynccommit:text subpublications:_text",
    ),
    (
        2620,
        "pg_trigger",
        "oid:oid tgrelid:oid tgparentid:oid tgname:name tgfoid:oid tgtype:int2 tgenabled:char \
         tgisinternal:bool tgconstrrelid:oid tgconstrindid:oid tgconstraint:oid \
         tgdeferrable:bool tginitdeferred:bool tgnargs:int2 tgattr:int2vector tgargs:bytea \
         tgqual:pg_node_tree tgoldtable:name tgnewtable:name",
    ),
    (
        12_327,
        "pg_user_mappings",
        "umid:oid srvid:oid srvname:name umuser:oid usename:name umoptions:_text",
    ),
    (3602, "pg_ts_config", "oid:oid cfgname:name cfgnamespace:oid cfgowner:oid cfgparser:oid"),
    (
        3600,
        "pg_ts_dict",
        "oid:oid dictname:name dictnamespace:oid dictowner:oid dicttemplate:oid \
         dictinitoption:text",
    ),
    (
        3601,
        "pg_ts_parser",
        "oid:oid prsname:name prsnamespace:oid prsstart:regproc prstoken:regproc \
         prsend:regproc prsheadline:regproc prslextype:regproc",
    ),
    (
        3764,
        "pg_ts_template",
        "oid:oid tmplname:name tmplnamespace:oid tmplinit:regproc tmpllexize:regproc",
    ),
];

pub(crate) fn tables() -> Vec<Table> {
    let table = |(oid, name, columns): &(u32, &'static str, &'static str)| {
        Table::new(PG_CATALOG, *oid, name, columns, |_| Vec::new(), vec![])
    };
    EMPTY.iter().map(table).collect()
}
